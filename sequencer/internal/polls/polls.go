// Package polls parks the sequencer's long polls, that is, it holds back their responses: that of
// an Acquire until its request leaves the lock's queue (A2), and that of a ListEvents until there
// is a matching event (A4).
//
// Polls exist only on the leader and are not replicated. After a leader change, the client repeats
// its call.
package polls

import (
	"time"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/feed"
	"github.com/leasekeeper/lkactor/sequencer/internal/admission"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	// maxAcquirePoll is the longest time that an Acquire is parked (A2).
	maxAcquirePoll = 20 * time.Second
	// maxEventPoll is the longest time that a ListEvents is parked. An idle watcher thus gets a
	// response that often, and can tell a quiet service from a dead connection (A4).
	maxEventPoll = 10 * time.Second
)

// Config configures a [Table].
type Config struct {
	// Admission has admitted the calls, and limits their users' watches and reads.
	Admission *admission.Queue
	// Respond answers a call.
	Respond func(*admission.Call, *pb.Response)
	// OnPark is called when a call has been parked.
	OnPark func(*admission.Call)
	// OnTimeout is called on another goroutine when a poll times out. The table's owner must then
	// call [Table.Answer].
	OnTimeout func(*Poll)
}

// A Table holds the parked calls. It is not safe for concurrent use.
type Table struct {
	config  Config
	machine *machine.Machine // only read

	acquires map[string]*Poll // by session ID
	decided  []*Poll          // the acquires whose requests have just left their queues
	watches  map[*Poll]struct{}
	behind   bool // see Behind
}

// A Poll is a parked call.
type Poll struct {
	call  *admission.Call // nil once the call is answered
	timer *time.Timer

	at     lease.Instant // for Acquire: the request's timestamp
	cursor *feed.Cursor  // for ListEvents
}

// NewTable returns an empty table. The caller must call [Table.SetMachine] before it adds a call.
func NewTable(config Config) *Table {
	return &Table{config: config, acquires: make(map[string]*Poll), watches: make(map[*Poll]struct{})}
}

// SetMachine sets the state from which acquires are answered. The table must be empty, and never
// changes the state.
func (t *Table) SetMachine(m *machine.Machine) { t.machine = m }

// AddAcquire parks an acquire that the machine has just queued. If the call must not wait, it
// responds with resp instead.
func (t *Table) AddAcquire(call *admission.Call, resp *pb.Response) {
	req := call.Request.GetAcquire()
	// The client has retried or sent a new acquire, so the earlier call is obsolete. Answering it
	// keeps a session to one parked call (A2).
	if earlier := t.acquires[req.SessionId]; earlier != nil {
		t.Answer(earlier)
	}

	session, _ := t.machine.Session(req.SessionId) // it is queued, so it is open
	// An acquire extends its session when it arrives, but not while it is parked. Returning after a
	// third of the TTL leaves the client time to repeat it before the session expires.
	timeout := min(time.Duration(session.TTL)/3, maxAcquirePoll)
	if req.PollTimeout != nil {
		timeout = min(timeout, req.PollTimeout.AsDuration())
	}
	if timeout == 0 {
		t.config.Respond(call, resp)
		return
	}

	p := &Poll{call: call, at: t.machine.Now()}
	t.acquires[req.SessionId] = p
	t.park(p, timeout)
}

// AddWatch parks a ListEvents call for which cursor has just returned resp, an empty page. If the
// call must not wait, it responds with resp instead. If its user has too many watches,
// [Config.Admission] rejects the call.
func (t *Table) AddWatch(call *admission.Call, cursor *feed.Cursor, resp *pb.Response) {
	timeout := min(call.Request.GetListEvents().PollTimeout.AsDuration(), maxEventPoll)
	if timeout == 0 {
		t.config.Respond(call, resp)
		return
	}
	// A watch whose caller has gone counts against the quota until it times out, so end those
	// before rejecting this one.
	if !t.config.Admission.MayWatch(call) {
		t.answerAbandoned()
	}
	if !t.config.Admission.StartWatch(call) {
		return
	}

	p := &Poll{call: call, cursor: cursor}
	t.watches[p] = struct{}{}
	t.park(p, timeout)
}

// answerAbandoned ends the watches whose callers no longer want a response.
func (t *Table) answerAbandoned() {
	for p := range t.watches {
		select {
		case <-p.call.Abandoned:
			t.Answer(p)
		default:
		}
	}
}

func (t *Table) park(p *Poll, timeout time.Duration) {
	p.timer = time.AfterFunc(timeout, func() { t.config.OnTimeout(p) })
	t.config.OnPark(p.call)
}

// Observe must be called for each event of the machine. An observer must not query the machine, so
// the acquires that the event decides wait for [Table.WakeAcquires].
func (t *Table) Observe(e *lease.Event) {
	leftQueue := e.FromQueue || e.Type == lease.EventWithdrawn
	if !leftQueue {
		return
	}
	if p := t.acquires[e.Client.ID]; p != nil {
		t.decided = append(t.decided, p)
	}
}

// WakeAcquires answers the acquires whose requests have left their queues, except for sets that
// have moved to another lock's queue. Waking those sets would cost a request for each move (N15).
func (t *Table) WakeAcquires() {
	for _, p := range t.decided {
		if p.call == nil {
			continue
		}
		req := p.call.Request.GetAcquire()
		session, _ := t.machine.Session(req.SessionId)
		if session.Awaited == 0 || session.LastSeq != req.Seq {
			t.Answer(p)
		}
	}
	clear(t.decided)
	t.decided = t.decided[:0]
}

// WakeWatches answers the watches that match a new event, as far as their users may read.
func (t *Table) WakeWatches() {
	t.behind = false
	for p := range t.watches {
		if !p.cursor.Ready() {
			continue
		}
		if t.config.Admission.MayRead(p.call) {
			t.Answer(p)
		} else {
			t.behind = true
		}
	}
}

// Behind reports whether [Table.WakeWatches] has left watches with new events unanswered, because
// their users have read their share until the next batch of commands.
func (t *Table) Behind() bool { return t.behind }

// Answer answers a poll with the current state, unless it has already been answered.
func (t *Table) Answer(p *Poll) {
	if p.call == nil {
		return
	}
	if req := p.call.Request.GetAcquire(); req != nil {
		t.unpark(p, t.machine.AcquireStatus(req, p.at))
		return
	}
	resp, cost := p.cursor.Next()
	t.config.Admission.ChargeRead(p.call, resp, cost)
	t.unpark(p, resp)
}

// Fail answers all parked calls with err.
func (t *Table) Fail(err *pb.Error) {
	for _, p := range t.acquires {
		t.unpark(p, err.Response())
	}
	for p := range t.watches {
		t.unpark(p, err.Response())
	}
}

func (t *Table) unpark(p *Poll, resp *pb.Response) {
	call := p.call
	p.call = nil
	p.timer.Stop()
	if req := call.Request.GetAcquire(); req != nil {
		delete(t.acquires, req.SessionId)
	} else {
		delete(t.watches, p)
		t.config.Admission.EndWatch(call)
	}
	t.config.Respond(call, resp)
}
