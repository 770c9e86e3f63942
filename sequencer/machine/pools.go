package machine

import (
	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// maxSizes limits the locks that have a stored size, because their records are never dropped. It is
// part of the rules, and so is not a setting.
const maxSizes = 10_000

// resize stores or removes the size of a pool (N16).
//
// A lower size can leave sessions in a deadlock, and resize then aborts victims as an acquire
// would. Refusing such a change would be gentler, but could also refuse the end of a pause, during
// which jobs form cycles that are not yet deadlocks.
func (m *Machine) resize(req *pb.ResizeRequest) *pb.Response {
	if err := m.checkResize(req); err != nil {
		return err.Response()
	}
	l := m.ensureLock(req.Lock)
	previous := l.Size
	m.commandLock(l, &lockactor.Resize{Now: m.now, Slots: req.Size, User: m.live.user})
	resized := lease.ResizeEvent(m.now, l.name, l.Limit, l.Size, m.live.user)
	// Abort the victims before giveTurns grants or moves any set. A set may search for a deadlock of
	// its own, and that search assumes that there is no other.
	victims := m.abortVictims(trigger{resize: &resized})
	m.giveTurns()

	return &pb.Response{Result: &pb.Response_Resize{Resize: &pb.ResizeResponse{
		PreviousSize: wire.Size(previous),
		Limit:        l.Limit,
		HolderCount:  uint32(l.Holders),
		WaiterCount:  uint32(l.Waiters),
		VictimCount:  uint32(len(victims)),
	}}}
}

func (m *Machine) checkResize(req *pb.ResizeRequest) *pb.Error {
	l := m.peekLock(req.Lock)
	switch {
	case l.Size != nil:
		return nil
	case req.RequirePool && l.Limit == 0:
		return pb.Errorf(pb.Reason_REASON_NOT_A_POOL,
			"not a pool: the service knows of no job that has asked for a slot of %q; check the name", req.Lock)
	case req.Size != nil && m.live.locks.sized.Len() >= maxSizes:
		err := pb.Errorf(pb.Reason_REASON_LIMIT_EXCEEDED,
			"%d locks have a stored size, which is the limit; first unset one that is no longer needed", maxSizes)
		err.Field = "sizes"
		return err
	}
	return nil
}
