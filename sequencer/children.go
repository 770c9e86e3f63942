package sequencer

import (
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/clientactor"
	"github.com/leasekeeper/lkactor/deadlock"
	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/sequencer/machine"
)

// errStoppedFromOutside is the failure of a child that the sequencer did not stop itself.
var errStoppedFromOutside = errors.New("stopped from outside the engine")

// children runs the actors of the machine as the sequencer's children. It implements machine.Host.
//
// The sequencer is blocked while it waits for a child, so the response cannot go to its mailbox,
// and supervision cannot report a failure. Both go to a second process instead, which children also
// implements. It is like a future that is reused for every request.
type children struct {
	ctx actor.Context // the sequencer's
	pid *actor.PID    // of the process that receives the responses

	// responses has space for the response to the one request in progress, and for the first
	// failure of a child that is not handling a request.
	responses chan any
	failed    sync.Once
	onFailure func(error)
}

// newChildren registers the process for responses. The caller must call close. If a child is
// stopped from outside, onFailure is called once, on any goroutine.
func newChildren(ctx actor.Context, onFailure func(error)) *children {
	c := &children{ctx: ctx, responses: make(chan any, 2), onFailure: onFailure}
	registry := ctx.ActorSystem().ProcessRegistry
	id := ctx.Self().Id + "/responses-" + rand.Text()
	c.pid, _ = registry.Add(c, id) // Add fails only if the ID is taken, and this one is unique
	return c
}

func (c *children) close() { c.ctx.ActorSystem().ProcessRegistry.Remove(c.pid) }

// SendUserMessage implements actor.Process.
func (c *children) SendUserMessage(_ *actor.PID, message any) {
	c.responses <- actor.UnwrapEnvelopeMessage(message)
}

// SendSystemMessage implements actor.Process. The process has no life cycle of its own.
func (c *children) SendSystemMessage(*actor.PID, any) {}

// Stop implements actor.Process. Only close removes the process.
func (c *children) Stop(*actor.PID) {}

// fail reports that a child has lost its state. The sequencer may be waiting for that child, or may
// be idle, so fail notifies it in both ways.
func (c *children) fail(err error) {
	c.failed.Do(func() {
		c.responses <- err
		c.onFailure(err)
	})
}

// SpawnLock starts a lock actor on a goroutine of its own.
func (c *children) SpawnLock() machine.Actor { return c.spawn(new(lockactor.Actor), newDispatcher()) }

// SpawnClient starts a client actor on the sequencer's goroutine.
func (c *children) SpawnClient() machine.Actor { return c.spawn(new(clientactor.Actor), nil) }

// SpawnGraph starts the deadlock actor on the sequencer's goroutine.
func (c *children) SpawnGraph() machine.Actor { return c.spawn(new(deadlock.Actor), nil) }

// spawn starts a child on the given dispatcher. If own is nil, the child uses Proto.Actor's
// synchronized dispatcher, which runs it on the sender's goroutine.
func (c *children) spawn(a actor.Actor, own *dispatcher) *child {
	ch := &child{parent: c, actor: a, dispatcher: own}
	d := actor.NewSynchronizedDispatcher(math.MaxInt)
	if own != nil {
		d = own
	}
	props := actor.PropsFromProducer(func() actor.Actor { return ch }, actor.WithDispatcher(d))
	ch.pid = c.ctx.Spawn(props)
	return ch
}

// A child wraps an actor so that the sequencer gets a response even if the actor panics or is
// stopped. A supervisor would restart the actor without its state, and tokens would repeat. For the
// machine, child implements machine.Actor.
type child struct {
	parent     *children
	actor      actor.Actor
	pid        *actor.PID
	dispatcher *dispatcher // nil if the child has no goroutine
	discarded  atomic.Bool // the machine has stopped it
}

// Ask sends a request and waits for the response. It runs on the sequencer's goroutine.
func (ch *child) Ask(request any) (any, error) {
	ch.parent.ctx.RequestWithCustomSender(ch.pid, request, ch.parent.pid)
	message := <-ch.parent.responses
	switch response := message.(type) {
	case error:
		return nil, response
	case *actor.DeadLetterResponse:
		return nil, errStoppedFromOutside
	default:
		return response, nil
	}
}

// Stop stops the actor without waiting. It runs on the sequencer's goroutine.
func (ch *child) Stop() {
	ch.discarded.Store(true)
	ch.parent.ctx.Stop(ch.pid)
}

// Receive implements actor.Actor.
func (ch *child) Receive(ctx actor.Context) {
	if _, ok := ctx.Message().(*actor.Stopped); ok {
		ch.stopped(ctx.Self())
		return
	}
	// A request from any other sender would change the state behind the machine's back.
	if ctx.Sender() != ch.parent.pid {
		return
	}
	defer func() {
		if err := panicError(recover()); err != nil {
			ctx.Respond(err)
		}
	}()
	ch.actor.Receive(ctx)
}

func (ch *child) stopped(self *actor.PID) {
	if ch.dispatcher != nil {
		ch.dispatcher.stop()
	}
	// The children also stop along with the sequencer, which then ignores the failure.
	if !ch.discarded.Load() {
		ch.parent.fail(fmt.Errorf("actor %s was %w", self.Id, errStoppedFromOutside))
	}
}

// A dispatcher runs one actor on a dedicated goroutine. Proto.Actor's default dispatcher starts a
// new goroutine for each burst of messages, which is slower and invisible in a goroutine profile.
type dispatcher struct {
	work    chan func() // a mailbox schedules at most one function at a time
	stopped bool
}

func newDispatcher() *dispatcher {
	d := &dispatcher{work: make(chan func(), 1)}
	go func() {
		for !d.stopped {
			f := <-d.work
			f()
		}
	}()
	return d
}

func (d *dispatcher) Schedule(f func()) { d.work <- f }
func (d *dispatcher) Throughput() int   { return math.MaxInt }

// stop ends the goroutine after the current message. Only the actor itself may call it.
func (d *dispatcher) stop() { d.stopped = true }
