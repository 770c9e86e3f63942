package trace

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/feed"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A wallClock converts engine time to wall-clock time. The offset between them changes, because
// the engine's clock stands still during an outage (E5).
type wallClock struct {
	epochs []epoch // oldest first; empty at the start of a cluster's first file
	zone   *time.Location
}

// An epoch is the wall-clock time of instant 0, for the instants from since on (E2).
type epoch struct {
	since lease.Instant
	zero  time.Time
}

// isSet reports whether the wall-clock time is known.
func (c *wallClock) isSet() bool { return len(c.epochs) > 0 }

func (c *wallClock) set(at lease.Instant, wall time.Time) {
	c.epochs = append(c.epochs, epoch{since: at, zero: wall.Add(-time.Duration(at))})
}

// time converts an instant with the latest epoch that has begun by then, or else the oldest one.
func (c *wallClock) time(at lease.Instant) time.Time {
	zero := time.Unix(0, 0)
	for _, e := range slices.Backward(c.epochs) {
		zero = e.zero
		if e.since <= at {
			break
		}
	}
	return zero.Add(time.Duration(at)).In(c.zone)
}

// A historyTracer applies the commands of a history file (E3). Its events identify a session by
// name, or as NAME#AGE if another open session has that name.
type historyTracer struct {
	tracer
	machine  *machine.Machine
	sessions map[string]*lease.ClientInfo // the open sessions by ID, with unique names
	names    map[string]bool
	start    []*pb.LockState // the locks of the snapshot, until begin is called

	losses    map[string][]*Loss // by session ID
	lossOrder []string           // the keys of losses, oldest first
	witness   feed.Witness
}

// newHistoryTracer returns a tracer that continues from the state m.
func newHistoryTracer(m *machine.Machine, zone *time.Location, emit func(*Event)) *historyTracer {
	h := &historyTracer{
		tracer:   tracer{emit: emit, clock: &wallClock{zone: zone}, locks: make(map[string]*lockState)},
		machine:  m,
		sessions: make(map[string]*lease.ClientInfo),
		names:    make(map[string]bool),
		losses:   make(map[string][]*Loss),
	}

	var sessions []*pb.SessionInfo
	snapshot := m.Snapshot()
	defer snapshot.Close()
	for {
		records, err := snapshot.Next()
		if err != nil {
			break
		}
		for _, record := range records {
			switch r := record.Kind.(type) {
			case *pb.SnapshotRecord_Engine:
				if r.Engine.Epoch.IsValid() {
					h.clock.epochs = []epoch{{since: m.Now(), zero: r.Engine.Epoch.AsTime()}}
				}
			case *pb.SnapshotRecord_Session:
				sessions = append(sessions, r.Session.Info)
			case *pb.SnapshotRecord_Lock:
				h.start = append(h.start, r.Lock)
			}
		}
	}

	slices.SortFunc(sessions, func(a, b *pb.SessionInfo) int { return cmp.Compare(a.Age, b.Age) })
	for _, s := range sessions {
		h.addSession(*h.client(s))
	}
	m.Observe(machine.Observer{Event: h.observeRenamed})
	return h
}

// now returns the time of the latest command.
func (h *historyTracer) now() Time { return h.time(h.machine.Now()) }

// applied returns the number of the latest command.
func (h *historyTracer) applied() uint64 { return uint64(h.position.Operation) }

// begin emits the leases, requests and minimum holds of the snapshot as operation 0, oldest first.
func (h *historyTracer) begin() {
	var events []lease.Event
	for _, l := range h.start {
		if hold := l.MinHold; hold != nil {
			events = append(events, lease.Event{
				Type: lease.EventMinHoldStarted,
				At:   h.machine.Now(),
				Entry: lease.Entry{
					Lock:     l.Name,
					Client:   h.client(hold.Session),
					Token:    lease.Token(hold.Token),
					Deadline: lease.Instant(hold.Deadline),
				},
			})
		}
		for _, c := range l.Claims {
			e := lease.Event{Type: lease.EventQueued, At: lease.Instant(c.Since)}
			e.Lock = l.Name
			e.Client = h.sessions[c.SessionId]
			e.Token = lease.Token(c.Token)
			e.Deadline = lease.Instant(c.Deadline)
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
		e := h.describe(&events[i])
		e.Text += " (from a snapshot)"
		h.emit(e)
	}
	h.start = nil
}

// apply applies the next command. Ticks, keepalives and retries usually emit no event.
func (h *historyTracer) apply(cmd *pb.Command) {
	h.position.Operation++
	if wall := cmd.GetTick().GetWallTime(); wall.IsValid() {
		h.clock.set(lease.Instant(cmd.Time), wall.AsTime())
	}
	outage := h.witness.Before(cmd, h.machine)
	req := cmd.GetRequest()
	resp := h.machine.Apply(cmd)
	if outage != nil {
		h.emit(h.describeOutage(*outage))
	}
	h.noteLateRequest(req, resp)

	e := h.newEvent(Failed, h.machine.Now())
	switch status := resp.GetAcquire().GetStatus(); {
	case resp.GetWrite() != nil:
		w := req.GetWrite()
		e.Lock = w.Lock
		e.Token = lease.Token(w.Token)
		h.wrote(e, w.Key, w.Value)
	case resp.GetDelete() != nil:
		d := req.GetDelete()
		e.Lock = d.Lock
		e.Token = lease.Token(d.Token)
		h.wrote(e, d.Key, "")
	case status == pb.AcquireStatus_ACQUIRE_STATUS_LOCKED:
		h.describeFailure(e, req, h.describeBlocker(e, resp.GetAcquire()))
	case status == pb.AcquireStatus_ACQUIRE_STATUS_ALREADY_HELD:
		h.describeFailure(e, req, "the session already holds the lock")
	case resp.GetError() != nil && resp.GetError().Reason != pb.Reason_REASON_STALE_TOKEN:
		h.describeFailure(e, req, Excerpt(resp.GetError().Message)) // a stale token has its own event
	default:
		return
	}
	h.emit(e)
}

func (h *historyTracer) describeOutage(o feed.Outage) *Event {
	e := h.newEvent(Stalled, o.End)
	e.Text = "the server recovered from a stall"
	if o.NewLeader {
		e.Kind = LeaderChanged
		e.Text = "a new leader took over, or the server restarted"
	}
	if o.Length > 0 {
		e.Since = wallTime(e.At.Wall.Add(-o.Length))
		e.Text += fmt.Sprintf("; nothing had been logged for %s", formatSeconds(o.Length.Seconds()))
	}
	return e
}

// A requestSummary holds the fields that many requests have in common.
type requestSummary struct {
	name    string
	session string
	lock    string
	token   lease.Token
}

// summarize accepts nil for a command that is not a request.
func summarize(req *pb.Request) requestSummary {
	m := req.ProtoReflect()
	field := m.WhichOneof(m.Descriptor().Oneofs().ByName("op"))
	if field == nil {
		return requestSummary{name: "command"}
	}
	summary := requestSummary{name: string(field.Name())}
	args := m.Get(field).Message().Interface()
	if r, ok := args.(interface{ GetSessionId() string }); ok {
		summary.session = r.GetSessionId()
	}
	if r, ok := args.(interface{ GetLock() string }); ok {
		summary.lock = r.GetLock()
	}
	if r, ok := args.(interface{ GetToken() int64 }); ok {
		summary.token = lease.Token(r.GetToken())
	}
	return summary
}

// describeFailure fills in the event for a failed command. req is nil if it is not a request. The
// message must be safe to print.
func (h *historyTracer) describeFailure(e *Event, req *pb.Request, message string) {
	r := summarize(req)
	e.Lock = r.lock
	e.setClient(h.sessions[r.session])
	if losses := h.losses[r.session]; e.session == nil && losses != nil {
		e.setClient(losses[0].event.session)
	}
	subject := r.name
	if e.session != nil {
		subject += " by " + escape.Quoted(e.Client)
	}
	e.Text = subject + " rejected: " + message
}

// describeBlocker says why an acquire got the status LOCKED. e is the event for that acquire.
func (h *historyTracer) describeBlocker(e *Event, resp *pb.AcquireResponse) string {
	var text string
	if hold := resp.MinHold; hold != nil {
		until := h.time(h.machine.Now().Add(lease.Duration(hold.Remaining.AsDuration())))
		text = fmt.Sprintf("blocked until %s by the minimum hold of %s with token %d",
			e.format(until), describeOwner(h.client(hold.Session)), hold.Token)
	} else if len(resp.Holders) > 0 {
		oldest := resp.Holders[0]
		since := h.time(h.machine.Now().Add(-lease.Duration(oldest.HeldFor.AsDuration())))
		text = fmt.Sprintf("held by %s with token %d since %s",
			describeOwner(h.client(oldest.Session)), oldest.Lease.Token, e.format(since))
	}
	if resp.HolderCount > 1 {
		text += fmt.Sprintf(", and by %d more", resp.HolderCount-1)
	}
	if resp.WaiterCount > 0 {
		text += fmt.Sprintf("; %d waiting", resp.WaiterCount)
	}
	return text
}

// client returns the session s with its unique name, or with its own name if it is not open.
func (h *historyTracer) client(s *pb.SessionInfo) *lease.ClientInfo {
	if open := h.sessions[s.GetId()]; open != nil {
		return open
	}
	return &lease.ClientInfo{
		ID:       s.GetId(),
		Name:     s.GetName(),
		Age:      lease.Age(s.GetAge()),
		User:     s.GetUser(),
		Metadata: s.GetMetadata(),
	}
}

func (h *historyTracer) addSession(c lease.ClientInfo) {
	for h.names[c.Name] {
		c.Name = fmt.Sprintf("%s#%d", c.Name, c.Age)
	}
	h.sessions[c.ID] = &c
	h.names[c.Name] = true
}

// observeRenamed observes a copy of an event in which sessions have their unique names.
func (h *historyTracer) observeRenamed(original *lease.Event) {
	e := *original
	if e.Type == lease.EventSessionOpened {
		h.addSession(*e.Client)
	}
	if e.Client != nil {
		// A minimum hold may outlive its session.
		if renamed := h.sessions[e.Client.ID]; renamed != nil {
			e.Client = renamed
		}
	}
	if e.Type == lease.EventDeadlock {
		e.Detail = &lease.EventDetail{Deadlock: h.rename(*e.Detail.Deadlock)}
	}

	described := h.describe(&e)
	h.describeLoss(described, &e)
	h.emit(described)
	h.witness.Observe(original)
	if e.Type == lease.EventLeaseEnded {
		delete(h.lock(e.Lock).revoked, e.Token)
	}
	if e.Type == lease.EventClientEnded {
		delete(h.sessions, e.Client.ID)
		delete(h.names, e.Client.Name)
	}
}

func (h *historyTracer) rename(d lease.Deadlock) *lease.Deadlock {
	d.Requester = h.sessions[d.Requester.ID]
	d.Through = slices.Clone(d.Through)
	d.Members = slices.Clone(d.Members)
	for i, w := range d.Through {
		d.Through[i].Waiter = h.sessions[w.Waiter.ID]
		d.Through[i].Blocker = h.sessions[w.Blocker.ID]
	}
	for i, m := range d.Members {
		d.Members[i] = h.sessions[m.ID]
	}
	return &d
}
