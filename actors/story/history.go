package story

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A History applies the commands of a history file and reports their events (E3). It is not safe
// for concurrent use.
//
// Events identify a session by its name. If another open session already has that name, they use
// NAME#AGE instead.
type History struct {
	tracer
	// Epoch is the wall-clock time at instant 0 according to the snapshot, or the Unix epoch if the
	// snapshot does not have one.
	Epoch time.Time

	sessions map[string]*lease.Client // the open sessions by ID, with unique names
	names    map[string]bool
	initial  []lease.Event // the snapshot's leases and requests
}

// NewHistory returns a History that continues from the state m.
func NewHistory(m *sequencer.Machine) *History {
	h := &History{
		tracer:   tracer{machine: m, state: newState(), live: true},
		sessions: make(map[string]*lease.Client),
		names:    make(map[string]bool),
	}
	var sessions []*pb.SessionInfo
	var locks []*pb.LockState
	snapshot := m.Snapshot()
	defer snapshot.Close()
	for records, err := snapshot.Next(); err == nil; records, err = snapshot.Next() {
		for _, record := range records {
			switch r := record.Kind.(type) {
			case *pb.SnapshotRecord_Engine:
				h.Epoch = r.Engine.Epoch.AsTime()
			case *pb.SnapshotRecord_Session:
				sessions = append(sessions, r.Session.Info)
			case *pb.SnapshotRecord_Lock:
				locks = append(locks, r.Lock)
			}
		}
	}
	slices.SortFunc(sessions, func(a, b *pb.SessionInfo) int { return cmp.Compare(a.Age, b.Age) })
	for _, s := range sessions {
		h.addSession(lease.Client{ID: s.Id, Name: s.Name, Age: lease.Age(s.Age)})
	}
	slices.SortFunc(locks, func(a, b *pb.LockState) int { return cmp.Compare(a.Name, b.Name) })
	for _, l := range locks {
		for _, c := range l.Claims {
			h.addInitial(l.Name, c)
		}
	}
	return h
}

func (h *History) addInitial(lock string, c *pb.LockState_Claim) {
	e := lease.Event{Type: lease.EventQueued, At: lease.Instant(c.Since), Lease: lease.Lease{
		Lock: lock, Client: h.sessions[c.SessionId], Token: lease.Token(c.Token), Deadline: lease.Instant(c.Deadline),
	}}
	if e.Granted() {
		e.Type = lease.EventGranted
	}
	if c.Options.Mode == pb.Mode_MODE_SHARED {
		e.Mode = lease.Shared
	}
	h.initial = append(h.initial, e)
}

// Start sets the function that receives the events. It first reports the leases and requests of
// the snapshot as operation 0. Start must be called once, before [History.Apply].
func (h *History) Start(emit func(*Event)) {
	h.emit = emit
	slices.SortStableFunc(h.initial, func(a, b lease.Event) int { return cmp.Compare(a.At, b.At) })
	for i := range h.initial {
		h.observe(&h.initial[i])
	}
	h.initial = nil
	h.machine.Observe(sequencer.Observer{Event: h.observeSession})
}

// Apply applies the next command. Ticks, keepalives and retries usually emit no event.
func (h *History) Apply(cmd *pb.Command) {
	h.place.Operation++
	req, resp := cmd.GetRequest(), h.machine.Apply(cmd)
	e := h.event(Failed, h.machine.Now())
	switch status := resp.GetAcquire().GetStatus(); {
	case resp.GetWrite() != nil:
		w := req.GetWrite()
		e.Kind, e.Lock, e.Key, e.Value, e.Token = Wrote, w.Lock, w.Key, w.Value, lease.Token(w.Token)
		h.wrote(e)
	case resp.GetDelete() != nil:
		d := req.GetDelete()
		e.Kind, e.Lock, e.Key, e.Token = Wrote, d.Lock, d.Key, lease.Token(d.Token)
		h.wrote(e)
	case status == pb.AcquireStatus_ACQUIRE_STATUS_LOCKED:
		h.describe(e, req, "the lock is not available")
	case status == pb.AcquireStatus_ACQUIRE_STATUS_ALREADY_HELD:
		h.describe(e, req, "the session already holds the lock")
	case resp.GetError() != nil && resp.GetError().Reason != pb.Reason_REASON_STALE_TOKEN:
		h.describe(e, req, resp.GetError().Message) // a stale token has an event of its own
	default:
		return
	}
	h.emit(e)
}

// describe fills in the event for a request that failed. req is nil for other commands.
func (h *History) describe(e *Event, req *pb.Request, message string) {
	e.Request, e.Message = "command", message
	m := req.ProtoReflect()
	field := m.WhichOneof(m.Descriptor().Oneofs().ByName("op"))
	if field == nil {
		return
	}
	e.Request = string(field.Name())
	args := m.Get(field).Message().Interface()
	if r, ok := args.(interface{ GetLock() string }); ok {
		e.Lock = r.GetLock()
	}
	if r, ok := args.(interface{ GetSessionId() string }); ok && h.sessions[r.GetSessionId()] != nil {
		e.Client = h.sessions[r.GetSessionId()].Name
	}
}

func (h *History) addSession(c lease.Client) {
	for h.names[c.Name] {
		c.Name = fmt.Sprintf("%s#%d", c.Name, c.Age)
	}
	h.sessions[c.ID], h.names[c.Name] = &c, true
}

// observeSession gives the sessions in an event their unique names, and passes the event on.
func (h *History) observeSession(from *lease.Event) {
	e := *from
	if e.Type == lease.EventSessionOpened {
		h.addSession(*e.Client)
	}
	if e.Client != nil {
		e.Client = cmp.Or(h.sessions[e.Client.ID], e.Client) // a minimum hold may outlive its session
	}
	if e.Type == lease.EventDeadlock {
		e.Detail = &lease.EventDetail{Deadlock: h.rename(*e.Detail.Deadlock)}
	}
	h.observe(&e)
	if e.Type == lease.EventClientEnded {
		delete(h.sessions, e.Client.ID)
		delete(h.names, e.Client.Name)
	}
}

func (h *History) rename(d lease.Deadlock) *lease.Deadlock {
	d.Requester, d.Victim.Client = h.sessions[d.Requester.ID], h.sessions[d.Victim.ID]
	d.Through, d.Members = slices.Clone(d.Through), slices.Clone(d.Members)
	for i, w := range d.Through {
		d.Through[i].Waiter, d.Through[i].Blocker = h.sessions[w.Waiter.ID], h.sessions[w.Blocker.ID]
	}
	for i, m := range d.Members {
		d.Members[i].Client = h.sessions[m.ID]
	}
	d.Cycle = d.Through
	return &d
}
