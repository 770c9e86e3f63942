package randomlog

// Profile describes a kind of plain log. Use one of [Profiles].
type Profile struct {
	// Name says which profile it is, for failure messages.
	Name string

	clients, locks span // how many there are
	ttl            span // in seconds
	steps          []int64
	aim            int // percent of operations at the end of a lease, or just before it
	shared         int // percent of acquires in shared mode
	strange        int // percent of logs with strange names
	moves          []choice
}

// span is a range of numbers, both ends included.
type span struct{ least, most int64 }

// choice is a move and how often it is made, against the others of its profile.
type choice struct {
	weight int
	move   func(*maker)
}

// Profiles lists the profiles for [Log]. The last one alternates between the others.
var Profiles = []Profile{
	tight, transactions, readers, lapseChains, bystanders, sparse, badInput, repeats, looks, mix,
}

// tight lets a few clients fight over a few locks, with leases about as long as
// the steps of time: cycles, lapses and renewals meet at the same instants.
var tight = Profile{
	Name:    "tight",
	clients: span{2, 5}, locks: span{1, 4}, ttl: span{1, 8},
	steps: []int64{0, 0, 0, 0, 1, 1, 2}, aim: 20, shared: 25, strange: 10,
	moves: []choice{
		{30, (*maker).acquire}, {14, (*maker).renewOwn}, {10, (*maker).releaseOwn}, {4, (*maker).withdraw},
		{2, (*maker).renewAny}, {2, (*maker).releaseAny}, {10, (*maker).inspect}, {6, (*maker).status},
		{6, (*maker).write}, {3, (*maker).read}, {4, (*maker).cycle}, {15, (*maker).askForMore}, {15, (*maker).closeCycle},
	},
}

// transactions lets clients take two to four locks each in random order and give
// them all back: the deadlocks of textbooks.
var transactions = Profile{
	Name:    "transactions",
	clients: span{3, 9}, locks: span{3, 6}, ttl: span{50, 400},
	steps: []int64{0, 0, 1, 1, 2, 5}, aim: 3, shared: 20, strange: 10,
	moves: []choice{
		{80, (*maker).transact}, {4, (*maker).renewOwn}, {4, (*maker).status}, {4, (*maker).inspect},
		{2, (*maker).releaseOwn}, {3, (*maker).withdraw}, {2, (*maker).jump}, {10, (*maker).closeCycle},
	},
}

// readers lets many share and some write.
var readers = Profile{
	Name:    "readers",
	clients: span{4, 12}, locks: span{1, 3}, ttl: span{3, 40},
	steps: []int64{0, 0, 1, 1, 2, 4}, aim: 20, shared: 75, strange: 10,
	moves: []choice{
		{50, (*maker).acquire}, {10, (*maker).renewOwn}, {16, (*maker).releaseOwn}, {6, (*maker).withdraw},
		{10, (*maker).inspect}, {4, (*maker).status}, {6, (*maker).readersCycle}, {2, (*maker).jump},
		{6, (*maker).askForMore}, {6, (*maker).closeCycle},
	},
}

// lapseChains lets long queues of short leases build up while time stands nearly
// still, and jumps.
var lapseChains = Profile{
	Name:    "lapse chains",
	clients: span{8, 24}, locks: span{1, 3}, ttl: span{1, 4},
	steps: []int64{0, 0, 0, 0, 0, 0, 1}, aim: 4, shared: 30, strange: 10,
	moves: []choice{
		{70, (*maker).acquire}, {8, (*maker).hop}, {2, (*maker).jump}, {5, (*maker).inspect},
		{4, (*maker).status}, {4, (*maker).renewOwn}, {4, (*maker).releaseOwn}, {2, (*maker).withdraw}, {2, (*maker).write},
	},
}

// bystanders puts many waiters into the queues of cycles.
var bystanders = Profile{
	Name:    "bystanders",
	clients: span{8, 24}, locks: span{2, 5}, ttl: span{200, 900},
	steps: []int64{0, 0, 0, 1, 2}, aim: 1, shared: 20, strange: 10,
	moves: []choice{
		{30, (*maker).acquire}, {20, (*maker).crowdedCycle}, {6, (*maker).readersCycle}, {6, (*maker).releaseOwn},
		{6, (*maker).withdraw}, {3, (*maker).jump}, {8, (*maker).inspect}, {6, (*maker).status}, {6, (*maker).closeCycle},
	},
}

// sparse spreads many clients over many locks: hardly anybody meets.
var sparse = Profile{
	Name:    "sparse",
	clients: span{40, 80}, locks: span{40, 80}, ttl: span{5, 60},
	steps: []int64{0, 1, 1, 2, 3, 7}, aim: 15, shared: 30, strange: 10,
	moves: []choice{
		{40, (*maker).acquire}, {12, (*maker).renewOwn}, {12, (*maker).releaseOwn}, {8, (*maker).inspect},
		{8, (*maker).status}, {8, (*maker).write}, {8, (*maker).read}, {2, (*maker).cycle}, {1, (*maker).jump},
		{2, (*maker).withdraw}, {4, (*maker).askForMore}, {4, (*maker).closeCycle},
	},
}

// badInput makes every mistake there is, between operations that are all right.
var badInput = Profile{
	Name:    "bad input",
	clients: span{2, 5}, locks: span{1, 4}, ttl: span{1, 30},
	steps: []int64{0, 0, 1, 1, 3}, aim: 15, shared: 30, strange: 60,
	moves: []choice{
		{45, (*maker).mangled}, {6, (*maker).junk}, {20, (*maker).acquire}, {6, (*maker).renewOwn},
		{6, (*maker).releaseOwn}, {6, (*maker).inspect}, {6, (*maker).status}, {6, (*maker).write},
		{4, (*maker).read}, {3, (*maker).goBack}, {4, (*maker).closeCycle}, {3, (*maker).withdraw},
	},
}

// repeats runs templates, good, bad and failing ones.
var repeats = Profile{
	Name:    "repeats",
	clients: span{2, 6}, locks: span{1, 4}, ttl: span{1, 20},
	steps: []int64{0, 0, 1, 2, 5}, aim: 15, shared: 25, strange: 0,
	moves: []choice{
		{40, (*maker).repeat}, {8, (*maker).repeatBadly}, {20, (*maker).acquire}, {6, (*maker).releaseOwn},
		{10, (*maker).inspect}, {8, (*maker).status}, {4, (*maker).read}, {2, (*maker).cycle},
		{3, (*maker).withdraw}, {4, (*maker).askForMore}, {4, (*maker).closeCycle},
	},
}

// looks asks more than it does, so that what is seen is compared at every turn.
var looks = Profile{
	Name:    "looks",
	clients: span{3, 8}, locks: span{2, 5}, ttl: span{2, 25},
	steps: []int64{0, 0, 1, 1, 2, 4}, aim: 35, shared: 35, strange: 20,
	moves: []choice{
		{30, (*maker).inspect}, {30, (*maker).status}, {25, (*maker).acquire}, {6, (*maker).releaseOwn},
		{3, (*maker).withdraw}, {4, (*maker).renewOwn}, {2, (*maker).crowdedCycle}, {3, (*maker).write},
		{4, (*maker).read}, {4, (*maker).askForMore}, {6, (*maker).closeCycle},
	},
}

// mix is every other profile for a while; see [Log].
var mix = Profile{Name: "mix", clients: span{3, 14}, locks: span{2, 8}, strange: 25}
