package machine

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/clientactor"
	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// MaxSummaryItems is the number of holders, waiters or leases that a response lists, unless it is
// about that one lock or session (A3).
const MaxSummaryItems = 10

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

func (m *Machine) viewAt(at lease.Instant) view { return view{m: m, at: at, user: localUser} }

func (v view) until(t lease.Instant) *durationpb.Duration {
	return durationpb.New(time.Duration(t.Sub(v.at)))
}

func (v view) since(t lease.Instant) *durationpb.Duration {
	// For a parked call, t may be after v.at, which would make the result negative.
	now := max(v.at, v.m.now)
	return durationpb.New(time.Duration(now.Sub(t)))
}

// AcquireStatus returns the current response to an acquire that a live machine has applied at the
// given instant (A2, N4). It changes nothing. The response is a REASON_SESSION_NOT_FOUND error if
// the session has ended since.
func (m *Machine) AcquireStatus(req *pb.AcquireRequest, at lease.Instant) *pb.Response {
	c := m.clients.get(req.SessionId)
	if c == nil {
		return sessionNotFound(req.SessionId).Response()
	}

	v := m.viewAt(at)
	last := c.Session.Last
	resp := &pb.AcquireResponse{Status: pb.AcquireStatus(last.Status)}
	switch {
	case req.Seq != last.Seq:
		resp.Status = pb.AcquireStatus_ACQUIRE_STATUS_CANCELED // replaced while it was parked (A2)
	case last.Status == clientactor.Granted:
		return v.granted(m.leaseOf(c, last.Lock))
	case last.Status == clientactor.Deadlock:
		resp.Cycle = wire.Cycle(last.Cycle)
	case last.Status == clientactor.Queued || last.Status == clientactor.Locked:
		query := lockactor.Describe{MaxHolders: MaxSummaryItems}
		if last.Status == clientactor.Queued {
			query.Waiter = c.info
		}
		l := m.peekLock(last.Lock)
		d := m.describeLock(l, query)
		resp.Position = uint32(d.Position)
		resp.Holders = v.holders(d.Holders)
		resp.MinHold = v.minHold(d.MinHold)
		resp.HolderCount = uint32(l.Holders)
		resp.WaiterCount = uint32(l.Waiters)
	}
	return &pb.Response{Result: &pb.Response_Acquire{Acquire: resp}}
}

// granted returns the response to an acquire that holds l.
func (v view) granted(l *lease.Entry) *pb.Response {
	resp := &pb.AcquireResponse{Status: pb.AcquireStatus_ACQUIRE_STATUS_GRANTED, Lease: v.lease(l)}
	return &pb.Response{Result: &pb.Response_Acquire{Acquire: resp}}
}

func (v view) lease(l *lease.Entry) *pb.Lease {
	session := v.m.clients.at(l.Client.Index).Session
	return &pb.Lease{
		Lock:      l.Lock,
		Token:     int64(l.Token),
		Remaining: v.until(min(l.Deadline, session.Deadline)), // N4
		Revoked:   l.Revoked,
		Slot:      wire.Slot(l),
		Mode:      wire.Mode(l.Mode),
	}
}

func (v view) leases(leases []lease.Entry) []*pb.Lease {
	out := make([]*pb.Lease, len(leases))
	for i := range leases {
		out[i] = v.lease(&leases[i])
	}
	return out
}

// holders converts as many leases as fill half a page.
func (v view) holders(leases []lease.Entry) []*pb.Holder {
	var out []*pb.Holder
	size := 0
	for i := 0; i < len(leases) && size < wire.MaxPageBytes/2; i++ {
		h := &leases[i]
		size += len(h.Lock) + wire.SessionSize(h.Client)
		out = append(out, v.holder(h))
	}
	return out
}

func (v view) holder(l *lease.Entry) *pb.Holder {
	return &pb.Holder{Session: wire.Session(l.Client), Lease: v.lease(l), HeldFor: v.since(l.Since)}
}

// waiters converts as many requests from the head of a queue as fill half a page.
func (v view) waiters(queue []lease.Entry) []*pb.Waiter {
	var out []*pb.Waiter
	size := 0
	for i := 0; i < len(queue) && size < wire.MaxPageBytes/2; i++ {
		w := &queue[i]
		size += wire.SessionSize(w.Client)
		out = append(out, v.waiter(w, i+1))
	}
	return out
}

func (v view) waiter(w *lease.Entry, position int) *pb.Waiter {
	return &pb.Waiter{
		Session:   wire.Session(w.Client),
		Mode:      wire.Mode(w.Mode),
		Position:  uint32(position),
		WaitedFor: v.since(w.Since),
		Limit:     w.Limit,
	}
}

// minHold converts a minimum hold, which may be nil.
func (v view) minHold(h *lease.Entry) *pb.MinHold {
	if h == nil {
		return nil
	}
	return &pb.MinHold{Token: int64(h.Token), Remaining: v.until(h.Deadline), Session: wire.Session(h.Client)}
}

// lock describes the named lock, with at most limit holders and as many waiters.
func (v view) lock(name string, limit int) *pb.Lock {
	l := v.m.peekLock(name)
	d := v.m.describeLock(l, lockactor.Describe{MaxHolders: limit, MaxWaiters: limit})
	return v.describedLock(l, d)
}

func (v view) describedLock(l *lockRecord, d *lockactor.Description) *pb.Lock {
	out := &pb.Lock{
		Name:        l.name,
		Holders:     v.holders(d.Holders),
		HolderCount: uint32(l.Holders),
		Waiters:     v.waiters(d.Waiters),
		WaiterCount: uint32(l.Waiters),
		MinHold:     v.minHold(d.MinHold),
		LastToken:   int64(l.LastToken),
	}
	if len(d.Holders) > 0 {
		out.Limit = d.Holders[0].Limit
	}
	return out
}

// session describes c with at most limit leases.
func (v view) session(c *clientRecord, limit int) *pb.Session {
	leases := v.visibleLeases(c)
	return &pb.Session{
		Info:       wire.Session(c.info),
		Ttl:        durationpb.New(time.Duration(c.Session.TTL)),
		Remaining:  v.until(c.Session.Deadline),
		Leases:     v.leases(leases[:min(limit, len(leases))]),
		LeaseCount: uint32(len(leases)),
		WaitingFor: v.waitingFor(c),
	}
}
