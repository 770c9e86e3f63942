package request

import (
	"iter"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A Claim is one lock of an acquire, with its options: a [*pb.Claim], or the [*pb.AcquireRequest]
// itself if that has the field lock.
type Claim interface {
	GetLock() string
	GetMode() pb.Mode
	GetTtl() *durationpb.Duration
	GetNoWait() bool
	GetMaxQueue() uint32
	GetMinHold() *durationpb.Duration
	GetLimit() uint32
	GetLatest() int64
	GetOnce() string
}

// Claims iterates over the claims of r, which may be nil. A retry that omits its locks has none.
func Claims(r *pb.AcquireRequest) iter.Seq[Claim] {
	return func(yield func(Claim) bool) {
		if r.GetLock() != "" && !yield(r) {
			return
		}
		for _, claim := range r.GetLocks() {
			if !yield(claim) {
				return
			}
		}
	}
}

// NumClaims returns the number of values that [Claims] yields.
func NumClaims(r *pb.AcquireRequest) int {
	if r.GetLock() != "" {
		return 1 + len(r.Locks)
	}
	return len(r.GetLocks())
}
