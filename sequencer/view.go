package sequencer

import (
	"iter"
	"maps"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/clientactor"
	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// maxSummaryItems is the number of holders, waiters or leases that a summary lists (A3).
const maxSummaryItems = 10

// A view converts the current state to protobuf messages, which share no memory with it.
type view struct {
	m *Machine
	// at is the timestamp of the request being answered, from which remaining times are measured
	// (N4). For a parked call it may be earlier than the machine's clock, and for an unlogged read
	// it may be later.
	at lease.Instant
	// user determines what the responses to queries omit.
	user *access.User
}

func (m *Machine) viewAt(at lease.Instant) view { return view{m, at, localUser} }

func (v view) until(t lease.Instant) *durationpb.Duration {
	return durationpb.New(time.Duration(t.Sub(v.at)))
}

func (v view) since(t lease.Instant) *durationpb.Duration {
	return durationpb.New(time.Duration(max(v.at, v.m.now).Sub(t)))
}

// acquireStatus returns the response to acquire seq, which the session has already recorded.
func (v view) acquireStatus(c *clientRecord, seq uint64) *pb.Response {
	last := &c.Session().Last
	resp := &pb.AcquireResponse{Status: pb.AcquireStatus(last.Status)}
	switch {
	case seq != last.Seq:
		resp.Status = pb.AcquireStatus_ACQUIRE_STATUS_CANCELED // replaced while it was parked (A2)
	case last.Status == clientactor.Granted:
		resp.Lease = v.lease(c.Lease(last.Lock))
	case last.Status == clientactor.Deadlock:
		resp.Cycle = cycleToProto(last.Cycle)
	case last.Status == clientactor.Queued || last.Status == clientactor.Locked:
		l := v.m.peekLock(last.Lock)
		resp.Holders, resp.MinHold = v.holders(l, maxSummaryItems), v.minHold(l)
		resp.HolderCount, resp.WaiterCount = uint32(l.NumHolders()), uint32(l.NumWaiters())
		if last.Status == clientactor.Queued {
			_, position := l.Waiter(c.Ref(last.Lock))
			resp.Position = uint32(position)
		}
	}
	return &pb.Response{Result: &pb.Response_Acquire{Acquire: resp}}
}

func (v view) lease(l *lease.Lease) *pb.Lease {
	session := v.m.clients.at(l.Client.Index).Session()
	return &pb.Lease{
		Lock:      l.Lock,
		Token:     int64(l.Token),
		Remaining: v.until(min(l.Deadline, session.Deadline)), // N4
		Revoked:   l.Revoked,
		Slot:      slotToProto(l),
		Mode:      modeToProto(l.Mode),
	}
}

func (v view) leases(leases []lease.Lease) []*pb.Lease {
	out := make([]*pb.Lease, len(leases))
	for i := range leases {
		out[i] = v.lease(&leases[i])
	}
	return out
}

func (v view) holders(l *lockactor.Lock, limit int) []*pb.Holder {
	var out []*pb.Holder
	size := 0
	for h := range l.Holders() {
		if len(out) == limit || size >= maxPageBytes/2 {
			break
		}
		size += len(h.Lock) + sessionSize(h.Client)
		out = append(out, v.holder(&h))
	}
	return out
}

func (v view) holder(l *lease.Lease) *pb.Holder {
	return &pb.Holder{Session: clientToProto(l.Client), Lease: v.lease(l), HeldFor: v.since(l.Since)}
}

func (v view) waiter(w lease.Lease, position int) *pb.Waiter {
	return &pb.Waiter{
		Session:   clientToProto(w.Client),
		Mode:      modeToProto(w.Mode),
		Position:  uint32(position),
		WaitedFor: v.since(w.Since),
		Limit:     w.Limit,
	}
}

func (v view) minHold(l *lockactor.Lock) *pb.MinHold {
	h := l.MinHold()
	if h == nil {
		return nil
	}
	return &pb.MinHold{Token: int64(h.Token), Remaining: v.until(h.Deadline), Session: clientToProto(h.Client)}
}

// lock describes l. The lists of holders and waiters each have at most limit items and fill at most
// half a page.
func (v view) lock(l *lockactor.Lock, limit int) *pb.Lock {
	out := &pb.Lock{
		Name:        l.Name(),
		Holders:     v.holders(l, limit),
		HolderCount: uint32(l.NumHolders()),
		WaiterCount: uint32(l.NumWaiters()),
		MinHold:     v.minHold(l),
		LastToken:   int64(l.LastToken()),
	}
	out.Limit = first(l.Holders()).Limit
	size := 0
	for w := range l.Waiters() {
		if len(out.Waiters) == limit || size >= maxPageBytes/2 {
			break
		}
		size += sessionSize(w.Client)
		out.Waiters = append(out.Waiters, v.waiter(w, len(out.Waiters)+1))
	}
	return out
}

// first returns the first of leases, or the zero value if there is none.
func first(leases iter.Seq[lease.Lease]) lease.Lease {
	for l := range leases {
		return l
	}
	return lease.Lease{}
}

// session describes c with at most limit leases.
func (v view) session(c *clientRecord, limit int) *pb.Session {
	s, leases := c.Session(), v.visibleLeases(c)
	return &pb.Session{
		Info:       clientToProto(c.id),
		Ttl:        durationpb.New(time.Duration(s.TTL)),
		Remaining:  v.until(s.Deadline),
		Leases:     v.leases(leases[:min(limit, len(leases))]),
		LeaseCount: uint32(len(leases)),
		WaitingFor: v.waitingFor(c),
	}
}

func clientToProto(c *lease.Client) *pb.SessionInfo {
	if c == nil {
		return nil
	}
	return &pb.SessionInfo{Id: c.ID, Name: c.Name, User: c.User, Metadata: maps.Clone(c.Metadata), Age: int64(c.Age)}
}

func cycleToProto(cycle []lease.Wait) []*pb.WaitEdge {
	var out []*pb.WaitEdge
	for _, w := range cycle {
		out = append(out, &pb.WaitEdge{
			Waiter: clientToProto(w.Waiter), Lock: w.Lock, Blocker: clientToProto(w.Blocker), Token: int64(w.Token),
		})
	}
	return out
}

func slotToProto(l *lease.Lease) *uint32 {
	if l.Limit == 0 || !l.Granted() {
		return nil
	}
	return new(l.Slot)
}

func modeToProto(mode lease.Mode) pb.Mode {
	if mode == lease.Shared {
		return pb.Mode_MODE_SHARED
	}
	return pb.Mode_MODE_EXCLUSIVE
}

func modeFromProto(mode pb.Mode) lease.Mode {
	if mode == pb.Mode_MODE_SHARED {
		return lease.Shared
	}
	return lease.Exclusive
}
