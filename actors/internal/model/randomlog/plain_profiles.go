package randomlog

// Profile describes a kind of random log for [Log]: how many clients and locks it has, and its mix
// of actions. Use one of [Profiles].
type Profile struct {
	// Name identifies the profile in failure messages.
	Name string

	clients  span    // how many the log uses
	locks    span    // how many the log uses
	ttl      span    // in seconds
	steps    []int64 // clock increments, in seconds
	atExpiry int     // percentage of operations at or just before an expiry
	shared   int     // percentage of acquires in shared mode
	unusual  int     // percentage of logs with unusual names
	actions  []action
}

// A span is an inclusive range.
type span struct{ lo, hi int64 }

// An action is one kind of step. Its weight is relative to the other actions of the profile.
type action struct {
	weight int
	run    func(*plainGen)
}

// Profiles lists the profiles for [Log]. The last one alternates between the others.
var Profiles = []Profile{
	tight, transactions, readers, expiryChains, bystanders, sparse, badInput, repeats, queries, mix,
}

// tight has few clients and locks, and short leases, so that cycles, expiries and renewals
// coincide.
var tight = Profile{
	Name:     "tight",
	clients:  span{2, 5},
	locks:    span{1, 4},
	ttl:      span{1, 8},
	steps:    []int64{0, 0, 0, 0, 1, 1, 2},
	atExpiry: 20,
	shared:   25,
	unusual:  10,
	actions: []action{
		{30, (*plainGen).acquire},
		{14, (*plainGen).renewOwn},
		{10, (*plainGen).releaseOwn},
		{4, (*plainGen).withdraw},
		{2, (*plainGen).renewAny},
		{2, (*plainGen).releaseAny},
		{10, (*plainGen).inspect},
		{6, (*plainGen).status},
		{6, (*plainGen).write},
		{3, (*plainGen).read},
		{4, (*plainGen).cycle},
		{15, (*plainGen).acquireAnother},
		{15, (*plainGen).closeCycle},
	},
}

// transactions has clients that acquire two to four locks in random order, which causes classic
// deadlocks.
var transactions = Profile{
	Name:     "transactions",
	clients:  span{3, 9},
	locks:    span{3, 6},
	ttl:      span{50, 400},
	steps:    []int64{0, 0, 1, 1, 2, 5},
	atExpiry: 3,
	shared:   20,
	unusual:  10,
	actions: []action{
		{80, (*plainGen).transact},
		{4, (*plainGen).renewOwn},
		{4, (*plainGen).status},
		{4, (*plainGen).inspect},
		{2, (*plainGen).releaseOwn},
		{3, (*plainGen).withdraw},
		{2, (*plainGen).expireAll},
		{10, (*plainGen).closeCycle},
	},
}

// readers has mostly shared leases.
var readers = Profile{
	Name:     "readers",
	clients:  span{4, 12},
	locks:    span{1, 3},
	ttl:      span{3, 40},
	steps:    []int64{0, 0, 1, 1, 2, 4},
	atExpiry: 20,
	shared:   75,
	unusual:  10,
	actions: []action{
		{50, (*plainGen).acquire},
		{10, (*plainGen).renewOwn},
		{16, (*plainGen).releaseOwn},
		{6, (*plainGen).withdraw},
		{10, (*plainGen).inspect},
		{4, (*plainGen).status},
		{6, (*plainGen).readersCycle},
		{2, (*plainGen).expireAll},
		{6, (*plainGen).acquireAnother},
		{6, (*plainGen).closeCycle},
	},
}

// expiryChains builds long queues of short leases and then skips ahead, so that leases start and
// expire between two operations (T3).
var expiryChains = Profile{
	Name:     "expiry chains",
	clients:  span{8, 24},
	locks:    span{1, 3},
	ttl:      span{1, 4},
	steps:    []int64{0, 0, 0, 0, 0, 0, 1},
	atExpiry: 4,
	shared:   30,
	unusual:  10,
	actions: []action{
		{70, (*plainGen).acquire},
		{8, (*plainGen).skipAhead},
		{2, (*plainGen).expireAll},
		{5, (*plainGen).inspect},
		{4, (*plainGen).status},
		{4, (*plainGen).renewOwn},
		{4, (*plainGen).releaseOwn},
		{2, (*plainGen).withdraw},
		{2, (*plainGen).write},
	},
}

// bystanders queues many waiters on the locks of a cycle, so that a deadlock has several victims
// (D6).
var bystanders = Profile{
	Name:     "bystanders",
	clients:  span{8, 24},
	locks:    span{2, 5},
	ttl:      span{200, 900},
	steps:    []int64{0, 0, 0, 1, 2},
	atExpiry: 1,
	shared:   20,
	unusual:  10,
	actions: []action{
		{30, (*plainGen).acquire},
		{20, (*plainGen).crowdedCycle},
		{6, (*plainGen).readersCycle},
		{6, (*plainGen).releaseOwn},
		{6, (*plainGen).withdraw},
		{3, (*plainGen).expireAll},
		{8, (*plainGen).inspect},
		{6, (*plainGen).status},
		{6, (*plainGen).closeCycle},
	},
}

// sparse has many clients and locks, and little contention.
var sparse = Profile{
	Name:     "sparse",
	clients:  span{40, 80},
	locks:    span{40, 80},
	ttl:      span{5, 60},
	steps:    []int64{0, 1, 1, 2, 3, 7},
	atExpiry: 15,
	shared:   30,
	unusual:  10,
	actions: []action{
		{40, (*plainGen).acquire},
		{12, (*plainGen).renewOwn},
		{12, (*plainGen).releaseOwn},
		{8, (*plainGen).inspect},
		{8, (*plainGen).status},
		{8, (*plainGen).write},
		{8, (*plainGen).read},
		{2, (*plainGen).cycle},
		{1, (*plainGen).expireAll},
		{2, (*plainGen).withdraw},
		{4, (*plainGen).acquireAnother},
		{4, (*plainGen).closeCycle},
	},
}

// badInput mixes invalid operations with valid ones.
var badInput = Profile{
	Name:     "bad input",
	clients:  span{2, 5},
	locks:    span{1, 4},
	ttl:      span{1, 30},
	steps:    []int64{0, 0, 1, 1, 3},
	atExpiry: 15,
	shared:   30,
	unusual:  60,
	actions: []action{
		{45, (*plainGen).mutated},
		{6, (*plainGen).garbage},
		{20, (*plainGen).acquire},
		{6, (*plainGen).renewOwn},
		{6, (*plainGen).releaseOwn},
		{6, (*plainGen).inspect},
		{6, (*plainGen).status},
		{6, (*plainGen).write},
		{4, (*plainGen).read},
		{3, (*plainGen).goBack},
		{4, (*plainGen).closeCycle},
		{3, (*plainGen).withdraw},
	},
}

// repeats has valid, invalid and failing templates.
var repeats = Profile{
	Name:     "repeats",
	clients:  span{2, 6},
	locks:    span{1, 4},
	ttl:      span{1, 20},
	steps:    []int64{0, 0, 1, 2, 5},
	atExpiry: 15,
	shared:   25,
	unusual:  0,
	actions: []action{
		{40, (*plainGen).repeat},
		{8, (*plainGen).invalidRepeat},
		{20, (*plainGen).acquire},
		{6, (*plainGen).releaseOwn},
		{10, (*plainGen).inspect},
		{8, (*plainGen).status},
		{4, (*plainGen).read},
		{2, (*plainGen).cycle},
		{3, (*plainGen).withdraw},
		{4, (*plainGen).acquireAnother},
		{4, (*plainGen).closeCycle},
	},
}

// queries has mostly inspect and status operations, which expose the state after each change.
var queries = Profile{
	Name:     "queries",
	clients:  span{3, 8},
	locks:    span{2, 5},
	ttl:      span{2, 25},
	steps:    []int64{0, 0, 1, 1, 2, 4},
	atExpiry: 35,
	shared:   35,
	unusual:  20,
	actions: []action{
		{30, (*plainGen).inspect},
		{30, (*plainGen).status},
		{25, (*plainGen).acquire},
		{6, (*plainGen).releaseOwn},
		{3, (*plainGen).withdraw},
		{4, (*plainGen).renewOwn},
		{2, (*plainGen).crowdedCycle},
		{3, (*plainGen).write},
		{4, (*plainGen).read},
		{4, (*plainGen).acquireAnother},
		{6, (*plainGen).closeCycle},
	},
}

// mix alternates between the other profiles; see [Log].
var mix = Profile{Name: "mix", clients: span{3, 14}, locks: span{2, 8}, unusual: 25}
