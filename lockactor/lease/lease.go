package lease

// A Token is a fencing token. Each grant of a lock gets a higher one. Zero means no token.
type Token int64

const (
	// MaxMagnitude bounds the absolute value of a token, and of a timestamp or step in a plain log
	// (O9). An expiry may exceed it by one TTL, which still fits in 64 bits.
	MaxMagnitude = 1 << 62

	// MaxTokenFloor is the highest token floor that an operator can set (E4). It leaves 2^61 valid
	// tokens, which a counter cannot use up in practice.
	MaxTokenFloor = MaxMagnitude / 2
)

// An Age is a client's registration number, starting at 1 (C2). A younger client has a higher one.
type Age int64

// A ClientInfo identifies a client of a plain log, or a session. It is immutable, so actors share
// it freely and compare clients by pointer.
type ClientInfo struct {
	Name string
	Age  Age
	// Index is a small number that is unique among the current clients, for use as a slice index.
	// It differs between replicas and must never affect a result.
	Index int

	// The remaining fields are set for sessions only (N1).
	ID       string
	User     string
	Metadata map[string]string
}

// A Mode determines whether a lease can share its lock with others (L1).
type Mode uint8

// The modes. The default is Exclusive.
const (
	Exclusive Mode = iota
	Shared
)

// Options are the arguments of an acquire (N5). A zero field means "not given".
//
// To add an option, search for MinHold and min_hold, which appear in every place that needs a change.
// Its zero value must mean the old behavior, because older clients and stored logs contain that.
// Options must stay comparable, so that a retry is recognized; in the Go client, Claim.describe
// decides whether two claims are equal. Decide what the option means for a set (N15), and reject it
// until a new cluster version is enabled, because older members would ignore it.
type Options struct {
	Mode     Mode
	NoWait   bool
	MaxQueue uint32   // the highest acceptable queue position
	Limit    uint32   // the number of slots (N11); in a lease, the number that was in force (N16)
	TTL      Duration // counted from the grant
	MinHold  Duration // counted from the grant (N10)
	Latest   int64    // the version of the work (N13)
	Once     string   // the value for which the work should succeed once (N14)
}

// A Claim is one lock of an acquire, with its options. An acquire with several claims is a set,
// which waits in one of their queues at a time (N15).
type Claim struct {
	Lock string
	Options
}

// An Entry is a client's queued request for a lock, or the lease that the request becomes when it
// is granted. An Entry also describes a minimum hold: an ended lease that blocks the lock until
// Deadline (N10).
type Entry struct {
	Lock   string
	Client *ClientInfo
	Options

	Token    Token   // zero while the request is queued
	Since    Instant // when the lease was granted, or when the wait began, in any queue (N13, N15)
	Deadline Instant // the lease's own deadline, or Never if only its session has one (N4)
	Slot     uint32  // meaningful if Limit is set (N11)
	Revoked  bool    // the deadline can no longer be extended (N9)
	SetSize  uint16  // the number of locks in the request's set, or 0 if it names only this one (N15)
	Number   uint64  // the arrival number, by which the queue is ordered (N15)
}

// InSet reports whether the request names other locks too (N15).
func (e *Entry) InSet() bool { return e.SetSize != 0 }

// Granted reports whether the request has been granted.
func (e *Entry) Granted() bool { return e.Token != 0 }
