package server

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// The sequencer enforces a user's quota. The limits here are derived from that quota, and bound the
// resources that a member spends on receiving requests and sending responses.
const (
	// A user's buffer limit is bufferBytesPerRequest times the in-flight quota, but at least
	// minBufferBytes. Reserved calls (see [request.Reserved]) have a second buffer of the same
	// size.
	bufferBytesPerRequest = 2 << 10
	minBufferBytes        = 4 << 20
	// A message of at most smallBytes always gets a buffer, and does not queue behind large
	// messages.
	smallBytes = 4 << 10
	// maxReservedBodyBytes is the size of the largest request body that may use the reserved
	// buffer.
	maxReservedBodyBytes = 64 << 10
	// maxExcessCalls is how many calls over the limit may be waiting for their error response. The
	// streams of any further calls are reset.
	maxExcessCalls = 2048
	// maxHistoryCalls limits a user's calls of ReadHistory. A limit for all users
	// together would let one who stops reading lock the others out.
	maxHistoryCalls = 4
	// itemBytes is the overhead charged for each request in a Batch.
	itemBytes = 256

	// Rejecting a request costs CPU too. Beyond rejectionRate calls per second, a user's rejections
	// are delayed by up to maxRejectionDelay, which slows down clients that retry without a
	// backoff. In a Batch, itemsPerRejection rejected requests count as one call.
	rejectionRate     = 100
	maxRejectionDelay = time.Second
	itemsPerRejection = 32
)

// A callClass indicates whether an RPC keeps or ends a lease; see [request.Reserved]. The calls of
// each class are counted separately.
type callClass int

const (
	regularCall callClass = iota
	mixedCall             // it depends on the request
	reservedCall
)

// callClasses returns the class of each RPC that may be reserved, by path. Any other path gets the
// zero value, regularCall.
var callClasses = sync.OnceValue(classifyCalls)

func classifyCalls() map[string]callClass {
	classes := map[string]callClass{pbconnect.LockServiceBatchProcedure: mixedCall}
	ops := new(pb.Request).ProtoReflect().Descriptor().Fields()
	for i := range ops.Len() {
		op := ops.Get(i)
		req := new(pb.Request)
		req.ProtoReflect().Mutable(op) // sets the field to an empty message
		if request.Is(req, request.Reserved) {
			classes[pb.Procedure(op)] = reservedCall
		} else if mayBeReserved(req) {
			classes[pb.Procedure(op)] = mixedCall
		}
	}
	return classes
}

// mayBeReserved reports whether req is [request.Reserved] or an acquire, which may be a retry.
func mayBeReserved(req *pb.Request) bool {
	return request.Is(req, request.Reserved) || req.GetAcquire() != nil
}

// A userUsage tracks one user's resource usage on this member.
type userUsage struct {
	conns       gauge
	watches     gauge
	history     gauge // calls of ReadHistory
	excessCalls gauge
	calls       [reservedCall + 1]gauge
	// Reserved calls use reservedBytes once sharedBytes is full. Other calls never use
	// reservedBytes, so it stays available even if they push sharedBytes over the limit.
	sharedBytes, reservedBytes gauge
	// smallTurns and largeTurns are semaphores that limit how many of the user's messages are
	// encoded or decoded at once. The user's excess calls wait here. Otherwise they would fill the
	// Go scheduler's run queue and delay other users' calls.
	smallTurns, largeTurns chan struct{}
	rejections             *rate.Limiter
}

func (s *Server) usageOf(user string) *userUsage {
	usage, ok := s.usage.Load(user)
	if !ok {
		turns := max(1, runtime.GOMAXPROCS(0)/2)
		usage, _ = s.usage.LoadOrStore(user, &userUsage{
			smallTurns: make(chan struct{}, turns),
			largeTurns: make(chan struct{}, turns),
			rejections: rate.NewLimiter(rejectionRate, rejectionRate),
		})
	}
	return usage.(*userUsage)
}

// inTurn waits for a slot in smallTurns or largeTurns and then calls f, which encodes or decodes a
// message of the given size.
func (u *userUsage) inTurn(size int, f func()) {
	turns := u.smallTurns
	if size > smallBytes {
		turns = u.largeTurns
	}
	turns <- struct{}{}
	defer func() { <-turns }()
	f()
}

// A gauge is a count that is safe for concurrent use.
type gauge struct{ n atomic.Int64 }

func (g *gauge) add(n int) { g.n.Add(int64(n)) }

// tryAdd adds n and returns true, unless the count has already reached limit.
func (g *gauge) tryAdd(n, limit int) bool {
	for old := g.n.Load(); old < int64(limit); old = g.n.Load() {
		if g.n.CompareAndSwap(old, old+int64(n)) {
			return true
		}
	}
	return false
}

// A buffer accounts for memory that a call occupies. It is not safe for concurrent use.
type buffer struct {
	usage    *userUsage
	limit    int // of each of the user's two byte gauges
	size     int
	reserved int // the part of size that counts in usage.reservedBytes
}

// grow adds n bytes to b. It returns an error if b would exceed smallBytes and the user's buffers
// are full. If reserved is set, b may also use the user's reservedBytes.
func (b *buffer) grow(n int, reserved bool) *pb.Error {
	if b.size+n <= smallBytes {
		b.force(n)
		return nil
	}
	if b.usage.sharedBytes.tryAdd(n, b.limit) {
		b.size += n
		return nil
	}
	if reserved {
		if b.usage.reservedBytes.tryAdd(n, b.limit) {
			b.size += n
			b.reserved += n
			return nil
		}
	}
	return access.OverloadError("buffered_bytes", b.limit)
}

// force adds n bytes without checking the limit.
func (b *buffer) force(n int) {
	b.usage.sharedBytes.add(n)
	b.size += n
}

// moveTo transfers all bytes to another buffer of the same user.
func (b *buffer) moveTo(other *buffer) {
	other.size += b.size
	other.reserved += b.reserved
	b.size = 0
	b.reserved = 0
}

func (b *buffer) release() {
	shared := b.size - b.reserved
	b.usage.sharedBytes.add(-shared)
	b.usage.reservedBytes.add(-b.reserved)
	b.size = 0
	b.reserved = 0
}
