package sequencer

import (
	"cmp"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/feed"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// localUser is the sender of calls without a user.
var localUser = access.Local()

// sequencerActor owns the state machine. Everything that changes the state is a message to it, so
// there is no mutex. A request passes through four steps: stamp and log (leader.go), and then
// apply and respond (apply.go).
type sequencerActor struct {
	*Handle
	ctx        actor.Context
	dispatcher *dispatcher
	children   *children // nil if the machine's actors run inline
	machine    *machine.Machine
	feed       *feed.Feed // nil in a replay

	term  *term // nil unless this member is the leader
	relay relay

	userStates map[string]*userState // by user
	backlog    []*lane               // the lanes with queued calls, in the order in which they are served
	arrivals   uint64                // the number of calls queued so far
	round      uint64                // the number of this member's proposals applied so far

	// backlogDue is when the backlog must be proposed. It is in the future only while all of its
	// calls are held keepalives, whose total cost is heldCost.
	backlogDue lease.Instant
	heldCost   int

	// pendingAcquires counts the new acquires in the lanes and the proposal, by session ID.
	pendingAcquires map[string]int

	flushing bool      // a flush message is in the mailbox
	proposed *proposal // the proposal that Journal.Append is logging, or nil

	// While a proposal is being applied, its responses wait in the outbox; see applyOwn.
	holding bool
	outbox  []delivery

	acquirePolls map[string]*poll // by session ID
	decided      []*poll          // acquire polls whose requests have just left their queues
	eventPolls   map[*poll]struct{}
	pollsBehind  bool // some event polls have new events, but must wait for the next round

	timer   *time.Timer
	timerAt lease.Instant // when the timer fires, or Never

	// The log entry and the command that are being applied. fail names them in its error.
	entry   string
	command *pb.Command

	err error // why the actor is stopping
}

func newActor(h *Handle) *sequencerActor {
	a := &sequencerActor{
		Handle:          h,
		dispatcher:      newDispatcher(),
		userStates:      make(map[string]*userState),
		pendingAcquires: make(map[string]int),
		acquirePolls:    make(map[string]*poll),
		eventPolls:      make(map[*poll]struct{}),
		timer:           time.AfterFunc(time.Hour, func() { h.post(timerFired{}) }),
	}
	a.stopTimer() // a timer cannot be created stopped, so its duration above is arbitrary
	return a
}

// Receive implements actor.Actor.
func (a *sequencerActor) Receive(ctx actor.Context) {
	if _, ok := ctx.Message().(*actor.Stopped); ok {
		if a.children != nil {
			a.children.close()
		}
		a.dispatcher.stop()
		a.markStopped(a.err)
	}
	if a.err != nil {
		return
	}
	// A supervisor would restart the actor without its state, and tokens would repeat.
	defer func() {
		if err := panicError(recover()); err != nil {
			a.fail(err)
		}
	}()

	switch msg := ctx.Message().(type) {
	case *actor.Started:
		a.start(ctx)
	case []*Call:
		for _, call := range msg {
			a.accept(call)
		}
		<-a.mailbox // makes space for the next Handle.Send
	case *pb.Request:
		a.acceptMessage(msg, ctx.Sender())
	case relayed:
		a.relay.busy = false
		a.relayMessages()
	case endTerm:
		if a.term != nil && a.term.Number == msg.number {
			a.config.Logger.Info("lost leadership", "term", msg.number)
			a.follow()
		}
	case flush:
		a.flushing = false
		a.propose()
	case appended:
		a.finishProposal(msg.err)
	case timerFired:
		a.timerAt = lease.Never
		a.propose()
	case *poll:
		a.finishPoll(msg)
	case syncRequest:
		response := a.handle(msg.message)
		if a.err == nil {
			msg.response <- response
		}
	case stop:
		a.shutDown(msg.err)
	case *actor.Stopping:
		a.shutDown(ErrStopped)
	}
	a.schedule()
}

func (a *sequencerActor) start(ctx actor.Context) {
	a.ctx = ctx
	if !a.config.Inline {
		a.children = newChildren(ctx, func(err error) { a.post(stop{engineFailure(err)}) })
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
	if a.config.Replay == nil {
		a.feed = feed.New(m.Stats().Revision)
		m.Observe(machine.Observer{Event: a.onEvent, Dropped: a.feed.DropLock, Refused: a.onRefusal})
	}
	if a.children != nil {
		m.MoveTo(a.children)
	}
}

// accept answers a call at once, or queues it for the next proposal.
func (a *sequencerActor) accept(call *Call) {
	call.User = cmp.Or(call.User, localUser)
	if err := request.Validate(call.Request); err != nil {
		a.reply(call, err.Response())
		return
	}
	if a.term == nil {
		a.reply(call, errNoLeader().Response())
		return
	}
	if req := call.Request.GetAcquire(); req != nil {
		// A retry is exempt, because its request is already in the log.
		if err := request.CheckNotSlotScope(req.Lock); err != nil && !a.isRetry(req) {
			a.reply(call, err.Response())
			return
		}
	}

	user := a.stateOf(call.User)
	call.userState = user
	// A query may skip its lane only if that overtakes none of the user's queued queries.
	isNextQuery := request.Is(call.Request, request.Query) && len(user.reads.queue) == 0
	if isNextQuery && a.mayRead(user) {
		now := a.term.now()
		if a.canAnswerLocally(call.Request, now) {
			a.answerQuery(call, now)
			return
		}
	}
	a.enqueue(call)
}

// canAnswerLocally reports whether a query can be answered without waiting for a proposal. A query
// must wait if a deadline is due, or if this member must confirm that it is still the leader (E2).
func (a *sequencerActor) canAnswerLocally(req *pb.Request, now lease.Instant) bool {
	// Committed events never change, so a watcher that resumes cannot see stale data.
	r := req.GetListEvents()
	resumes := r != nil && r.AfterRevision != nil
	if resumes && *r.AfterRevision <= a.feed.Revision() {
		return true
	}
	return !a.term.ConfirmReads && a.machine.NextDeadline() > now
}

// reply answers a call that is in flight.
func (a *sequencerActor) reply(call *Call, resp *pb.Response) {
	a.leaveLane(call)
	a.deliver(call, resp)
}

// A delivery is a pending response to a call. A nil resp notifies the caller that the call is
// parked.
type delivery struct {
	call *Call
	resp *pb.Response
}

func (a *sequencerActor) deliver(call *Call, resp *pb.Response) {
	switch {
	case a.holding:
		a.outbox = append(a.outbox, delivery{call, resp})
	case resp != nil:
		wire.RedactCycle(resp.GetAcquire().GetCycle(), call.User)
		call.Reply(resp)
	case call.Parked != nil:
		call.Parked()
	}
}

func errNoLeader() *pb.Error { return pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "no leader is available") }

// fail stops the actor because its state can no longer be trusted.
func (a *sequencerActor) fail(err error) {
	if a.command != nil {
		err = fmt.Errorf("command {%.200s}: %w", a.command, err)
	}
	if a.entry != "" {
		err = fmt.Errorf("%s: %w", a.entry, err)
	}
	a.shutDown(engineFailure(err))
}

func engineFailure(cause error) error { return fmt.Errorf("the engine has failed: %w", cause) }

// shutDown fails the queued and parked calls and stops the actor. Any other pending call gets no
// reply, and its sender must wait for Handle.Done instead.
func (a *sequencerActor) shutDown(err error) {
	a.err = err
	a.holding = false
	a.ctx.Stop(a.ctx.Self())
	a.stepDown(stoppedError(err), stoppedError(err))
	a.relay.fail(stoppedError(err))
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
