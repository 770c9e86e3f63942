package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
)

// This file is the node's API. One goroutine, the loop, owns Raft. The methods of Node either send
// it an event, or read what it has published.

const (
	// maxEvents limits the events that wait for the loop. Beyond it, messages are dropped.
	maxEvents = 1024
	// stallTimeouts is how long one step of the loop may take before the member counts as stalled,
	// as a multiple of Config.Timeout.
	stallTimeouts = 2
)

var (
	// ErrNotLeader means that a request had no effect, because this member does not lead its term.
	ErrNotLeader = errors.New("this member is not the leader")
	// ErrLeadershipLost means that a request may still take effect, on the next leader.
	ErrLeadershipLost = errors.New("leadership was lost")
	// ErrStopped means that the node has stopped.
	ErrStopped = errors.New("the journal has stopped")
)

// A StateMachine is what the log is applied to. Only the loop calls it, unless noted otherwise. An
// error stops the node.
type StateMachine interface {
	// Restore replaces the state with the output of a snapshot.
	Restore(io.Reader) error
	// Snapshot begins a snapshot of the current state. The caller must call Close on the result.
	Snapshot() (Snapshot, error)
	// Stored reports that a range of entries was stored just now.
	Stored(first, last uint64)
	// Apply applies a committed entry that has data and is not a change of members.
	Apply(*raftpb.Entry) error
	// Ping returns once the state machine has shown that it is not hung.
	Ping() error

	// TermStart returns the first entry that this member must propose as the leader of a term.
	TermStart(term uint64) []byte
	// StartedTerm returns the last term whose first entry has been applied.
	StartedTerm() uint64
	// Establish reports that StartedTerm is the current term, and whether this member leads it.
	Establish(leads bool) error
	// EndTerm reports that this member no longer leads a term. It may be called repeatedly and from
	// any goroutine, and must not block.
	EndTerm(term uint64)
}

// A Snapshot is a state that is written while the state machine continues.
type Snapshot interface {
	Write(context.Context, io.Writer) error
	Close()
}

// A Network carries messages to the other members. It may drop, delay, reorder and repeat them.
type Network interface {
	// SetPeers sets the other members. Messages can be sent to them, and to any member from which
	// messages are arriving. SetPeers must not block.
	SetPeers([]member.Member)
	// Send passes a message to its addressee's [Node.Receive]. It must not block.
	Send(*raftpb.Message)
	// SendSnapshot passes a file to a member's [Node.ReceiveSnapshot], and returns the result. It
	// may be called concurrently.
	SendSnapshot(ctx context.Context, to member.Member, term uint64, file io.Reader) error
}

// Config configures a [Node].
type Config struct {
	Self    member.Member
	Store   *store.Store
	Machine StateMachine
	// Timeout is the election timeout.
	Timeout time.Duration
	// SnapshotBytes returns how much the log grows between snapshots. The loop calls it after each
	// batch of events. If it is nil or returns 0, that depends on the size of the state.
	SnapshotBytes func() int
	Logger        *slog.Logger
	// Fail is called with the failure that stops the node, before any caller learns of the stop. It
	// must not block.
	Fail func(error)
}

// A Node is the interface to the loop. It is safe for concurrent use.
type Node struct {
	config Config
	ctx    context.Context // canceled when the node stops
	stop   context.CancelFunc

	events    chan func(*loop) error
	proposals chan *proposal // unbuffered, so a sender knows whether the loop has its proposal
	receiving chan struct{}  // a semaphore that is held while a snapshot arrives

	// The loop publishes these.
	view      currentView
	members   atomic.Pointer[member.Table]
	progress  atomic.Pointer[Progress]
	activity  atomic.Pointer[activity] // nil while the loop is idle
	elections atomic.Uint64
	installed atomic.Uint64 // snapshots from a leader
}

// Progress says how far a member has come in the log.
type Progress struct {
	Committed, Applied uint64
	// CaughtUp is set if the member has applied what was committed when it first heard from the
	// leader of its term.
	CaughtUp bool
}

// An activity is a step of the loop that can block.
type activity struct {
	name  string
	began time.Time
}

// New returns a node that stops when ctx is done. It does nothing until Run is called.
func New(ctx context.Context, config Config) *Node {
	n := &Node{
		config:    config,
		events:    make(chan func(*loop) error, maxEvents),
		proposals: make(chan *proposal),
		receiving: make(chan struct{}, 1),
	}
	n.ctx, n.stop = context.WithCancel(ctx)
	n.view.init(n.ctx)
	n.members.Store(config.Store.Newest().Members)
	n.progress.Store(new(Progress))
	return n
}

// Run runs the loop until the node stops or fails. The network is nil for a single server. Run owns
// the store until it returns.
func (n *Node) Run(network Network) {
	l := &loop{Node: n, network: network, snapshots: &snapshotter{Node: n}}
	err := l.run()
	if err != nil && !n.Stopped() {
		n.config.Fail(err)
	}
	n.stop()
	l.snapshots.workers.Wait()
	n.view.set(n.View().Term, member.Member{})
	n.activity.Store(nil)
}

// Stopped reports whether the node has stopped or failed.
func (n *Node) Stopped() bool { return n.ctx.Err() != nil }

// View returns what this member knows about the leader. It neither blocks nor allocates.
func (n *Node) View() *View { return n.view.view.Load() }

// Views yields the current view, and then the latest one after each change, until the node stops.
func (n *Node) Views() iter.Seq[*View] {
	return func(yield func(*View) bool) {
		for view := n.View(); !n.Stopped() && yield(view); view = n.View() {
			<-view.Context.Done()
		}
	}
}

// Members returns the table as of the last applied entry.
func (n *Node) Members() *member.Table { return n.members.Load() }

// Progress returns how far this member has come in the log.
func (n *Node) Progress() Progress { return *n.progress.Load() }

// Elections returns the number of terms that this member has led since it started.
func (n *Node) Elections() uint64 { return n.elections.Load() }

// ReceivedSnapshots returns the number of leaders' snapshots that have replaced this member's state
// since it started.
func (n *Node) ReceivedSnapshots() uint64 { return n.installed.Load() }

// Stall describes what has blocked the loop for too long, or returns "" if nothing has.
func (n *Node) Stall() string {
	a := n.activity.Load()
	if a == nil || time.Since(a.began) < stallTimeouts*n.config.Timeout {
		return ""
	}
	return fmt.Sprintf("has stalled for %v while %s", time.Since(a.began).Round(100*time.Millisecond), a.name)
}

// A proposal is an entry on its way through the log.
type proposal struct {
	term uint64
	data []byte
	done chan error // receives at most one value
}

// Propose logs an entry in a term that this member leads, and waits until it has been applied.
// After ErrNotLeader, the entry is never applied. After ErrLeadershipLost it may be, but the loop
// accepts no further proposal in that term. Propose must not be called concurrently.
func (n *Node) Propose(term uint64, data []byte) error {
	p := &proposal{term: term, data: data, done: make(chan error, 1)}
	if !n.submit(p) {
		return ErrNotLeader
	}
	// The view may not name this member yet, because the state machine begins to lead first.
	for view := n.View(); view.Term <= term && !n.Stopped(); view = n.View() {
		select {
		case err := <-p.done:
			return err
		case <-view.Context.Done():
		}
	}
	// The loop may be blocked, so don't wait for it to notice the end of the term.
	select {
	case err := <-p.done:
		return err
	default:
		return ErrLeadershipLost
	}
}

// submit passes a proposal to the loop. It returns false if the term ends first.
func (n *Node) submit(p *proposal) bool {
	for view := n.View(); view.Term <= p.term && !n.Stopped(); view = n.View() {
		select {
		case n.proposals <- p:
			return true
		case <-view.Context.Done():
		}
	}
	return false
}

// post sends an event to the loop. An error from the event stops the node.
func (n *Node) post(ctx context.Context, event func(*loop) error) error {
	select {
	case n.events <- event:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-n.ctx.Done():
		return ErrStopped
	}
}

// changePollInterval is how often ChangeMembers looks at the table.
const changePollInterval = 5 * time.Millisecond

// ChangeMembers proposes a change to the table from, in a view that this member leads. It returns
// nil once the table has changed in any way, or after a while if it has not, because Raft refuses a
// change silently. The caller must check the table, and repeat the step that is still needed.
func (n *Node) ChangeMembers(ctx context.Context, view *View, from *member.Table, c member.Change) error {
	err := n.post(ctx, func(l *loop) error {
		if l.leads(view.Term) && l.Members() == from {
			_ = l.raft.ProposeConfChange(c.ConfChange()) // the table shows the outcome
		}
		return nil
	})
	if err != nil {
		return err
	}
	deadline := time.Now().Add(n.config.Timeout)
	for n.Members() == from && time.Now().Before(deadline) {
		select {
		case <-time.After(changePollInterval):
		case <-view.Context.Done():
			return ErrLeadershipLost
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// A transfer is a request to make another member the leader.
type transfer struct {
	to      uint64
	started bool
	failed  chan struct{} // closed if this member remains the leader
}

// TransferLeader asks a voter to take over from a view that this member leads. It returns nil once
// the view has ended. Proposals wait during the transfer, for at most Config.Timeout.
func (n *Node) TransferLeader(ctx context.Context, view *View, to uint64) error {
	t := &transfer{to: to, failed: make(chan struct{})}
	err := n.post(ctx, func(l *loop) error {
		if l.leads(view.Term) && l.transfer == nil {
			l.transfer = t
		} else {
			close(t.failed)
		}
		return nil
	})
	if err != nil {
		return err
	}
	select {
	case <-view.Context.Done():
		return nil
	case <-t.failed:
		return errors.New("the leader has not changed: the member did not take over, or another transfer is in progress")
	case <-ctx.Done():
		return ctx.Err()
	}
}
