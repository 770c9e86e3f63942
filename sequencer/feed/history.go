package feed

import (
	"cmp"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/lockactor/record"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file makes the events of the history. They have more than those of Watch, such as the start
// of a wait and the outcome of a failed request, so that a file can be read without running the
// rules.

// markInterval is how often the history gets a mark, as long as there are commands. Package history
// describes marks.
const markInterval = lease.Instant(time.Minute)

// A recording collects the events for the history (E3).
type recording struct {
	active bool
	events []*pb.Event

	// These describe the current command. Its changes are converted only once it has been applied,
	// because it may set the clock.
	previous lease.Instant // the time of the command before it
	outage   *Outage
	changes  []change
}

type change struct {
	lease.Event
	revision uint64
	silence  Silence
}

// StartRecording makes the feed collect the history of the commands that follow.
func (f *Feed) StartRecording() { f.recording.active = true }

// StopRecording returns the events since StartRecording, which the caller must not modify. Each
// command has its changes of state first, and then at most one outage, one outcome and one mark. A
// successful keepalive has no event of its own.
func (f *Feed) StopRecording() []*pb.Event {
	events := f.recording.events
	f.recording.events = nil
	f.recording.active = false
	return events
}

// After must be called for each command, once m has applied it.
func (f *Feed) After(cmd *pb.Command, resp *pb.Response, m *machine.Machine) {
	r := &f.recording
	if !r.active {
		return
	}
	clock := f.Clock(m)
	add := func(e *pb.Event) {
		e.Command = clock.applied
		r.events = append(r.events, e)
	}

	for i := range r.changes {
		add(changeEvent(&r.changes[i], cmd, clock))
	}
	clear(r.changes)
	r.changes = r.changes[:0]
	if r.outage != nil {
		add(outageEvent(*r.outage, clock))
	}
	isPartOfRead := cmd.GetRequest().GetDelete().GetKey() == record.FenceKey
	if e := outcomeEvent(resp, clock); e != nil && !isPartOfRead {
		addRequest(e, cmd, m)
		e.Lock = cmp.Or(resp.GetAcquire().GetLock(), e.Lock) // which of several locks the outcome is about
		add(e)
	}
	if clock.now/markInterval > r.previous/markInterval || cmd.GetTick().GetWallTime() != nil {
		add(clock.Mark())
	}
}

func changeEvent(c *change, cmd *pb.Command, clock Clock) *pb.Event {
	e := wire.Event(&c.Event, c.revision, nil)
	e.Time = clock.wall(c.At)
	e.Limit = c.Limit
	switch c.Type {
	case lease.EventQueued:
		if c.InSet() && c.Since < c.At {
			e.Since = clock.wall(c.Since)
		}
	case lease.EventGranted:
		e.Until = clock.wall(c.Deadline)
		if c.FromQueue || c.Waited > 0 {
			e.Since = clock.wall(c.At.Add(-c.Waited))
		}
	case lease.EventRenewed, lease.EventRevoked, lease.EventMinHoldStarted:
		e.Until = clock.wall(c.Deadline)
	case lease.EventLeaseEnded, lease.EventWithdrawn:
		e.Since = clock.wall(c.Since)
		e.Revoked = c.Revoked
	case lease.EventDeadlock:
		addDeadlock(e, c.Detail.Deadlock)
	case lease.EventWriteRejected:
		e.Request, _ = operation(cmd.GetRequest())
	}
	if c.IsExpiry() {
		addSilence(e, c, clock)
	}
	return e
}

func addDeadlock(e *pb.Event, d *lease.Deadlock) {
	if d.Requester != nil {
		e.ClosedBy = &pb.Event{Lock: d.Lock, Session: wire.Session(d.Requester)}
	}
	e.CycleSize = uint32(d.Count)
	for _, c := range d.Members {
		e.Deadlocked = append(e.Deadlocked, wire.BriefSession(c))
	}
}

func addSilence(e *pb.Event, c *change, clock Clock) {
	e.Silence = &pb.Silence{
		SessionTtl:    durationpb.New(time.Duration(c.Detail.SessionTTL)),
		LastKeepalive: clock.wall(c.silence.LastKeepAlive),
		Length:        durationpb.New(c.silence.Length),
		GaveUp:        c.silence.GaveUp,
	}
	if c.Deadline != lease.Never {
		e.Silence.LeaseTtl = durationpb.New(time.Duration(c.Deadline.Sub(c.Since)))
	}
	for _, o := range c.silence.Outages {
		e.Silence.Outages = append(e.Silence.Outages, outageEvent(o, clock))
	}
	if c.silence.Downtime > 0 {
		e.Outage = durationpb.New(c.silence.Downtime)
	}
}

func outageEvent(o Outage, clock Clock) *pb.Event {
	e := &pb.Event{Type: pb.EventType_EVENT_TYPE_STALLED, Time: clock.wall(o.End)}
	if o.NewLeader {
		e.Type = pb.EventType_EVENT_TYPE_LEADER_CHANGED
	}
	if o.Length > 0 {
		e.Since = timestamppb.New(e.Time.AsTime().Add(-o.Length).Truncate(precision))
	}
	return e
}

// outcomeEvent returns the event for a response that the changes of state do not show, or nil.
func outcomeEvent(resp *pb.Response, clock Clock) *pb.Event {
	rejected := func(err *pb.Error) *pb.Event {
		return &pb.Event{Type: pb.EventType_EVENT_TYPE_REJECTED, Time: clock.wall(clock.now), Error: err}
	}
	switch result := resp.GetResult().(type) {
	case *pb.Response_Write, *pb.Response_Delete, *pb.Response_MarkDone:
		return &pb.Event{Type: pb.EventType_EVENT_TYPE_WRITE_ACCEPTED, Time: clock.wall(clock.now)}
	case *pb.Response_Acquire:
		switch result.Acquire.Status {
		case pb.AcquireStatus_ACQUIRE_STATUS_LOCKED:
			return refusalEvent(result.Acquire, clock)
		case pb.AcquireStatus_ACQUIRE_STATUS_ALREADY_HELD:
			return rejected(&pb.Error{Message: "the session already holds the lock"})
		}
	case *pb.Response_Release:
		if !result.Release.Released {
			return rejected(nil)
		}
	case *pb.Response_CloseSession:
		if !result.CloseSession.Closed {
			return rejected(nil)
		}
	case *pb.Response_Error:
		if err := result.Error; err.Reason != pb.Reason_REASON_STALE_TOKEN { // that has its own event
			return rejected(&pb.Error{Reason: err.Reason, Message: err.Message})
		}
	}
	return nil
}

func refusalEvent(resp *pb.AcquireResponse, clock Clock) *pb.Event {
	e := &pb.Event{
		Type:        pb.EventType_EVENT_TYPE_REFUSED,
		Time:        clock.wall(clock.now),
		HolderCount: resp.HolderCount,
		WaiterCount: resp.WaiterCount,
	}
	// The rest is copied, because the response goes to a caller who may modify it.
	if resp.Size != nil {
		e.Size = new(*resp.Size)
	}
	if hold := resp.MinHold; hold != nil {
		until := clock.now.Add(lease.Duration(hold.Remaining.AsDuration()))
		e.Blocker = &pb.Event{Session: proto.CloneOf(hold.Session), Token: hold.Token, Until: clock.wall(until)}
	} else if len(resp.Holders) > 0 {
		oldest := resp.Holders[0]
		since := clock.now.Add(-lease.Duration(oldest.HeldFor.AsDuration()))
		e.Blocker = &pb.Event{Session: proto.CloneOf(oldest.Session), Token: oldest.Lease.Token, Since: clock.wall(since)}
	}
	return e
}

// addRequest copies the fields that many requests have in common. It never copies what a Write
// stores.
func addRequest(e *pb.Event, cmd *pb.Command, m *machine.Machine) {
	var args any
	e.User = cmd.User
	e.Request, args = operation(cmd.GetRequest())
	if r, ok := args.(interface{ GetSessionId() string }); ok {
		e.Session = &pb.SessionInfo{Id: r.GetSessionId()}
		// Users see their own requests, and must not learn about a session by naming it in one.
		if open, ok := m.Reader().Session(r.GetSessionId()); ok && open.Client.User == cmd.User {
			e.Session = wire.Session(open.Client)
		}
	}
	if r, ok := args.(interface{ GetLock() string }); ok {
		e.Lock = r.GetLock()
	}
	if r, ok := args.(interface{ GetToken() int64 }); ok {
		e.Token = r.GetToken()
	}
	if r, ok := args.(interface{ GetKey() string }); ok {
		e.Key = r.GetKey()
	}
	e.Once = cmd.GetRequest().GetMarkDone().GetOnce()
}

// operation returns the name and the value of the field that is set in req, which may be nil.
func operation(req *pb.Request) (name string, args any) {
	m := req.ProtoReflect()
	field := m.WhichOneof(m.Descriptor().Oneofs().ByName("op"))
	if field == nil {
		return "command", nil
	}
	return string(field.Name()), m.Get(field).Message().Interface()
}
