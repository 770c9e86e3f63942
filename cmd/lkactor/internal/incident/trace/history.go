package trace

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A wallClock converts engine time to wall-clock time. The offset between them changes, because
// the engine's clock stands still during an outage (E5).
type wallClock struct {
	// epoch is the wall-clock time of instant 0 for instants from since on. previous is the same
	// for earlier instants.
	epoch, previous time.Time
	since           lease.Instant // the latest tick that recorded the wall-clock time (E2)
}

func (c *wallClock) set(at lease.Instant, wall time.Time) {
	c.previous, c.epoch, c.since = c.epoch, wall.Add(-time.Duration(at)), at
	if c.previous.Unix() == 0 { // the first file of a cluster has no epoch
		c.previous = c.epoch
	}
}

func (c *wallClock) time(at lease.Instant) time.Time {
	if at < c.since {
		return c.previous.Add(time.Duration(at))
	}
	return c.epoch.Add(time.Duration(at))
}

// A historyTracer applies the commands of a history file (E3). Its events identify a session by
// name, or as NAME#AGE if another open session has that name.
type historyTracer struct {
	tracer
	machine  *machine.Machine
	sessions map[string]*lease.Client // the open sessions by ID, with unique names
	names    map[string]bool
}

// newHistoryTracer returns a tracer that continues from the state m. It emits the leases and
// requests of that state as operation 0.
func newHistoryTracer(m *machine.Machine, emit func(*Event)) *historyTracer {
	h := &historyTracer{
		tracer:   tracer{emit: emit, clock: new(wallClock), locks: make(map[string]*lockState)},
		machine:  m,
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
				h.clock.epoch = r.Engine.Epoch.AsTime()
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
	h.observeLocks(locks)
	m.Observe(machine.Observer{Event: h.observeRenamed})
	return h
}

// observeLocks emits the leases and requests of a snapshot, oldest first.
func (h *historyTracer) observeLocks(locks []*pb.LockState) {
	var events []lease.Event
	for _, l := range locks {
		for _, c := range l.Claims {
			e := lease.Event{Type: lease.EventQueued, At: lease.Instant(c.Since)}
			e.Lock, e.Client = l.Name, h.sessions[c.SessionId]
			e.Token, e.Deadline = lease.Token(c.Token), lease.Instant(c.Deadline)
			if e.Granted() {
				e.Type = lease.EventGranted
			}
			if c.Options.Mode == pb.Mode_MODE_SHARED {
				e.Mode = lease.Shared
			}
			events = append(events, e)
		}
	}
	slices.SortStableFunc(events, func(a, b lease.Event) int {
		return cmp.Or(cmp.Compare(a.At, b.At), cmp.Compare(a.Lock, b.Lock))
	})
	for i := range events {
		h.observe(&events[i])
	}
}

// apply applies the next command. Ticks, keepalives and retries usually emit no event.
func (h *historyTracer) apply(cmd *pb.Command) {
	h.position.Operation++
	if wall := cmd.GetTick().GetWallTime(); wall.IsValid() {
		h.clock.set(lease.Instant(cmd.Time), wall.AsTime())
	}
	req, resp := cmd.GetRequest(), h.machine.Apply(cmd)
	e := h.newEvent(Failed, h.machine.Now())
	switch status := resp.GetAcquire().GetStatus(); {
	case resp.GetWrite() != nil:
		w := req.GetWrite()
		e.Lock, e.Token = w.Lock, lease.Token(w.Token)
		h.wrote(e, w.Key, w.Value)
	case resp.GetDelete() != nil:
		d := req.GetDelete()
		e.Lock, e.Token = d.Lock, lease.Token(d.Token)
		h.wrote(e, d.Key, "")
	case status == pb.AcquireStatus_ACQUIRE_STATUS_LOCKED:
		h.describeFailure(e, req, "the lock is not available")
	case status == pb.AcquireStatus_ACQUIRE_STATUS_ALREADY_HELD:
		h.describeFailure(e, req, "the session already holds the lock")
	case resp.GetError() != nil && resp.GetError().Reason != pb.Reason_REASON_STALE_TOKEN:
		h.describeFailure(e, req, resp.GetError().Message) // a stale token has its own event
	default:
		return
	}
	h.emit(e)
}

// describeFailure fills in the event for a failed command. req is nil if it is not a request.
func (h *historyTracer) describeFailure(e *Event, req *pb.Request, message string) {
	subject, m := "command", req.ProtoReflect()
	if field := m.WhichOneof(m.Descriptor().Oneofs().ByName("op")); field != nil {
		subject = string(field.Name())
		args := m.Get(field).Message().Interface()
		if r, ok := args.(interface{ GetLock() string }); ok {
			e.Lock = r.GetLock()
		}
		if r, ok := args.(interface{ GetSessionId() string }); ok && h.sessions[r.GetSessionId()] != nil {
			e.Client = h.sessions[r.GetSessionId()].Name
			subject += " by " + escape.Quoted(e.Client)
		}
	}
	e.Text = subject + " rejected: " + Excerpt(message)
}

func (h *historyTracer) addSession(c lease.Client) {
	for h.names[c.Name] {
		c.Name = fmt.Sprintf("%s#%d", c.Name, c.Age)
	}
	h.sessions[c.ID], h.names[c.Name] = &c, true
}

// observeRenamed observes a copy of an event in which sessions have their unique names.
func (h *historyTracer) observeRenamed(original *lease.Event) {
	e := *original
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

func (h *historyTracer) rename(d lease.Deadlock) *lease.Deadlock {
	d.Requester = h.sessions[d.Requester.ID]
	d.Through, d.Members = slices.Clone(d.Through), slices.Clone(d.Members)
	for i, w := range d.Through {
		d.Through[i].Waiter, d.Through[i].Blocker = h.sessions[w.Waiter.ID], h.sessions[w.Blocker.ID]
	}
	for i, m := range d.Members {
		d.Members[i].Client = h.sessions[m.ID]
	}
	return &d
}
