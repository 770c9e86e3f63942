package sequencer

import (
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/feed"
	"github.com/leasekeeper/lkactor/sequencer/internal/admission"
	"github.com/leasekeeper/lkactor/sequencer/internal/polls"
	"github.com/leasekeeper/lkactor/sequencer/internal/relay"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file has what the sequencer does besides serving requests: starting, stopping, installing
// another state, and gaining or losing leadership.

// newActor connects the actor's parts. Those that act on other goroutines do so by sending it a
// message.
func newActor(h *Handle) *sequencerActor {
	a := &sequencerActor{Handle: h, dispatcher: newDispatcher()}
	a.timer = newTickTimer(func() { h.post(timerFired{}) })
	a.queue = admission.NewQueue(admission.Config{
		Quota:     h.config.Quota,
		HoldCalls: h.config.Journal != nil,
		Now:       func() lease.Instant { return a.term.now() },
		OnLimit:   h.config.OnLimit,
	})
	a.polls = polls.NewTable(polls.Config{
		Admission: a.queue,
		Respond:   a.reply,
		OnPark:    a.reportParked,
		OnTimeout: func(p *polls.Poll) { h.post(p) },
	})
	a.relay = relay.New(relay.Config{
		MaxQueue:    h.config.Quota.InFlight,
		Forward:     h.forward,
		Accept:      a.accept,
		OnBatchDone: func() { h.post(relayed{}) },
	})
	return a
}

func (a *sequencerActor) start(ctx actor.Context) {
	a.ctx = ctx
	if !a.config.Inline {
		a.children = newChildren(ctx, a.post)
	}
	if a.config.Replay != nil {
		a.setMachine(a.config.Replay)
		return
	}
	a.setMachine(machine.NewLive())
	if a.config.Journal == nil {
		a.lead(Term{Since: time.Now()})
	}
}

// setMachine makes m the state, and moves its actors to children of the sequencer.
func (a *sequencerActor) setMachine(m *machine.Machine) {
	a.machine = m
	a.queue.SetMachine(m)
	a.polls.SetMachine(m)
	if a.config.Replay == nil {
		a.feed = feed.New(m.Stats().Revision)
		m.Observe(machine.Observer{Event: a.onEvent, Dropped: a.feed.DropLock, Refused: a.onRefusal})
	}
	if a.children != nil {
		m.MoveTo(a.children)
	}
}

func (a *sequencerActor) stats() Stats {
	stats := Stats{Stats: a.machine.Stats(), Leader: a.term != nil}
	if since := a.machine.OldestWait(); stats.Leader && since != lease.Never {
		stats.OldestWait = time.Duration(a.term.now().Sub(since))
	}
	if stats.Leader {
		stats.LongestRefusingHold = a.feed.LongestRefusingHold()
	}
	return stats
}

func (a *sequencerActor) report() Report {
	report := Report{Stats: a.stats()}
	if report.Leader {
		report.Usage = a.queue.Usage()
	}
	return report
}

// lead starts a term.
func (a *sequencerActor) lead(t Term) {
	a.follow() // end an earlier term
	floor, err := a.config.chooseTokenFloor(a.machine.Stats())
	if err != nil {
		a.fail(err)
		return
	}
	a.term = &term{Term: t, base: a.machine.Now(), tokenFloor: floor}
	if a.config.Journal == nil {
		a.term.version = machine.ClusterVersion // there are no other members to wait for
	}
	a.propose()
}

// endTerm ends the term with the given number, unless it has already ended.
func (a *sequencerActor) endTerm(number uint64) {
	if a.term != nil && a.term.Number == number {
		a.config.Logger.Info("lost leadership", "term", number)
		a.follow()
	}
}

// follow ends the term, if any, because the leader has changed.
func (a *sequencerActor) follow() {
	// A queued call was never logged, but a parked acquire was, and may yet be granted.
	parkedErr := pb.Errorf(pb.Reason_REASON_OUTCOME_UNKNOWN, "the leader changed; repeat the call")
	a.stepDown(errNoLeader(), parkedErr)
}

// stepDown ends the term, if any, and fails the queued and parked calls. The calls that were
// already passed to the journal keep waiting, because the journal may still learn their outcome.
func (a *sequencerActor) stepDown(queuedErr, parkedErr *pb.Error) {
	a.term = nil
	a.timer.stop()
	a.queue.Fail(queuedErr)
	a.polls.Fail(parkedErr)
}

// fail stops the actor because its state can no longer be trusted.
func (a *sequencerActor) fail(err error) {
	if a.command != nil {
		err = fmt.Errorf("command {%.200s}: %w", a.command, err)
	}
	if a.entry != (EntryID{}) {
		err = &EntryError{Entry: a.entry, Err: err}
	}
	a.shutDown(engineFailure(err))
}

func engineFailure(cause error) error { return fmt.Errorf("the engine has failed: %w", cause) }

// shutDown fails the queued and parked calls and stops the actor. Any other pending call gets no
// reply, and its sender must wait for Handle.Done instead.
func (a *sequencerActor) shutDown(err error) {
	a.err = err
	a.outbox.discard()
	a.ctx.Stop(a.ctx.Self())
	a.stepDown(stoppedError(err), stoppedError(err))
	a.relay.Fail(stoppedError(err))
}

// cleanUp runs when the actor and its children have stopped.
func (a *sequencerActor) cleanUp() {
	a.dispatcher.stop()
	a.markStopped(a.err)
}

func stoppedError(cause error) *pb.Error { return pb.Errorf(pb.Reason_REASON_STOPPED, "%v", cause) }

// A PanicError is a panic in one of the engine's actors.
type PanicError struct {
	Value any    // the argument of panic
	Stack []byte // the stack of the goroutine that panicked
}

func (e *PanicError) Error() string { return fmt.Sprint("panic: ", e.Value) }

// panicError converts the result of recover to an error, or nil if there was no panic.
func panicError(value any) error {
	if value == nil {
		return nil
	}
	if err, ok := value.(error); ok && errors.As(err, new(*PanicError)) {
		return err // a child's panic, which already has the useful stack
	}
	return &PanicError{Value: value, Stack: debug.Stack()}
}
