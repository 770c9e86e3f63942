package machine

import (
	"slices"
	"strings"

	"github.com/leasekeeper/lkactor/clientactor"
	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/lockactor/record"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file builds the response to an acquire from the current state, and not from what the command
// did. The first response, a retry and a long poll that ends later can therefore share the code.
// Only a single lock that is granted at once takes a shortcut; see Machine.acquire.

// viewAt returns a converter for the response to a request with the given timestamp.
func (m *Machine) viewAt(at lease.Instant) wire.View {
	return wire.View{At: at, Now: m.now, Sessions: m.Reader()}
}

// AcquireStatus returns the current response to an acquire that a live machine has applied at the
// given instant (A2, N4). It changes nothing. The response is a REASON_SESSION_NOT_FOUND error if
// the session has ended since.
func (m *Machine) AcquireStatus(req *pb.AcquireRequest, at lease.Instant) *pb.Response {
	c := m.clients.get(req.SessionId)
	if c == nil {
		return wire.SessionNotFound(req.SessionId).Response()
	}

	v := m.viewAt(at)
	last := c.Session.Last
	resp := &pb.AcquireResponse{Status: pb.AcquireStatus(last.Status), Lock: last.Lock}
	switch {
	case req.Seq != last.Seq:
		resp = &pb.AcquireResponse{Status: pb.AcquireStatus_ACQUIRE_STATUS_CANCELED} // a higher seq has arrived (A2)
	case last.Status == clientactor.Granted:
		leases := make([]*pb.Lease, len(last.Claims))
		for i, claim := range last.Claims {
			leases[i] = v.Lease(m.leaseOf(c, claim.Lock))
		}
		slices.SortFunc(leases, func(a, b *pb.Lease) int { return strings.Compare(a.Lock, b.Lock) })
		return granted(req, leases...)
	case last.Status == clientactor.Replaced:
		d := m.describeLock(m.peekLock(last.Lock), lockactor.Describe{})
		resp.RecordedLatest = record.ParseVersion(m.storedValue(last.Lock, record.LatestKey))
		resp.Latest = max(resp.RecordedLatest, d.QueuedVersion)
	case last.Status == clientactor.Deadlock:
		resp.Cycle = wire.Cycle(last.Cycle)
	case last.Status == clientactor.Queued || last.Status == clientactor.Locked:
		query := lockactor.Describe{MaxHolders: wire.MaxSummaryItems}
		if last.Status == clientactor.Queued {
			query.Waiter = c.info
		}
		l := m.peekLock(last.Lock)
		d := m.describeLock(l, query)
		resp.Position = uint32(d.Position)
		resp.Holders = v.Holders(d.Holders)
		resp.MinHold = v.MinHold(d.MinHold)
		resp.HolderCount = uint32(l.Holders)
		resp.WaiterCount = uint32(l.Waiters)
		resp.Size = wire.Size(l.Size)
	}
	return &pb.Response{Result: &pb.Response_Acquire{Acquire: resp}}
}

// granted returns the response to an acquire that holds leases. A request that lists its locks gets
// a list even if that has one element, so that its client needs no special case.
func granted(req *pb.AcquireRequest, leases ...*pb.Lease) *pb.Response {
	resp := &pb.AcquireResponse{Status: pb.AcquireStatus_ACQUIRE_STATUS_GRANTED}
	if len(leases) == 1 {
		resp.Lease = leases[0]
	}
	if req.Lock == "" {
		resp.Leases = leases
	}
	return &pb.Response{Result: &pb.Response_Acquire{Acquire: resp}}
}
