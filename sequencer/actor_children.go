package sequencer

import (
	"errors"
	"fmt"
	"math"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/clientactor"
	"github.com/leasekeeper/lkactor/deadlock"
	"github.com/leasekeeper/lkactor/lockactor"
)

// These limit the idle actors that are kept for reuse. Lock actors and client actors are counted
// separately. Reuse matters because spawning an actor costs several times as much as an acquire. A
// replay keeps more, because it does not need to release memory after a burst.
const (
	maxIdleActors         = 1 << 10
	maxIdleActorsInReplay = 1 << 17
)

// children manages the sequencer's child actors. Its ask methods send a message and wait until the
// child has handled it, which makes the order of operations global. If a child fails, they panic,
// and that stops the sequencer.
type children struct {
	ctx         actor.Context // the sequencer's
	graph       *child
	maxIdle     int
	idleLocks   []*child
	idleClients []*child
}

// spawnChildren starts one actor for the wait-for graph of m, and one for each lock and client that
// is in use.
func spawnChildren(ctx actor.Context, m *Machine, maxIdle int) {
	c := &children{ctx: ctx, maxIdle: maxIdle}
	c.graph = c.spawn(&deadlock.Actor{Graph: &m.graph}, nil)
	m.children = c
	for l := range m.locks.all {
		if l.InUse() {
			c.askLock(l, new(lockactor.Message))
		}
	}
	for client := range m.clients.all {
		c.askClient(client, new(clientactor.Message))
	}
}

func (c *children) askLock(l *lockRecord, msg *lockactor.Message) {
	if l.actor == nil {
		if l.actor = pop(&c.idleLocks); l.actor == nil {
			l.actor = c.spawn(new(lockactor.Actor), newDispatcher())
		}
	}
	msg.Lock = &l.Lock
	if err := c.ask(l.actor, msg); err != nil {
		panic(fmt.Errorf("actor of lock %q: %w", l.Name(), err))
	}
	if !l.InUse() {
		c.recycle(&c.idleLocks, l.actor)
		l.actor = nil
	}
}

func (c *children) askClient(client *clientRecord, msg *clientactor.Message) {
	if client.actor == nil {
		if client.actor = pop(&c.idleClients); client.actor == nil {
			client.actor = c.spawn(new(clientactor.Actor), nil)
		}
	}
	msg.Client = &client.Client
	if err := c.ask(client.actor, msg); err != nil {
		panic(fmt.Errorf("actor of client %q: %w", client.id.Name, err))
	}
	if !client.InUse() {
		c.recycle(&c.idleClients, client.actor)
		client.actor = nil
	}
}

func (c *children) askGraph(msg *deadlock.Message) {
	if err := c.ask(c.graph, msg); err != nil {
		panic(fmt.Errorf("deadlock actor: %w", err))
	}
}

func (c *children) ask(to *child, msg any) error {
	c.ctx.Send(to.pid, msg)
	err, ok := <-to.replies
	if !ok {
		return errors.New("stopped from outside the engine")
	}
	return err
}

// spawn starts a child on the given dispatcher. If own is nil, the child uses Proto.Actor's
// synchronized dispatcher, which runs it on the sender's goroutine.
func (c *children) spawn(a actor.Actor, own *dispatcher) *child {
	ch := &child{actor: a, dispatcher: own, replies: make(chan error, 1)}
	d := actor.NewSynchronizedDispatcher(math.MaxInt)
	if own != nil {
		d = own
	}
	ch.pid = c.ctx.Spawn(actor.PropsFromProducer(func() actor.Actor { return ch }, actor.WithDispatcher(d)))
	return ch
}

// recycle adds an idle actor to a pool, or stops it if the pool is full.
func (c *children) recycle(pool *[]*child, ch *child) {
	if len(*pool) < c.maxIdle {
		*pool = append(*pool, ch)
		return
	}
	c.ctx.Stop(ch.pid)
}

func pop(pool *[]*child) *child {
	last := len(*pool) - 1
	if last < 0 {
		return nil
	}
	ch := take(*pool, last)
	*pool = (*pool)[:last]
	return ch
}

// A child wraps an actor so that it replies to every message, even if it panics. Otherwise the
// sequencer would wait forever.
type child struct {
	actor      actor.Actor
	pid        *actor.PID
	dispatcher *dispatcher // nil if the child has no goroutine
	replies    chan error  // one value per message, nil on success; closed when the child stops
}

func (ch *child) Receive(ctx actor.Context) {
	switch ctx.Message().(type) {
	case *lockactor.Message, *clientactor.Message, *deadlock.Message:
		defer func() { ch.replies <- panicError(recover()) }()
		ch.actor.Receive(ctx)
	case *actor.Stopped:
		close(ch.replies)
		if ch.dispatcher != nil {
			ch.dispatcher.stop()
		}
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
			(<-d.work)()
		}
	}()
	return d
}

func (d *dispatcher) Schedule(f func()) { d.work <- f }
func (d *dispatcher) Throughput() int   { return math.MaxInt }

// stop ends the goroutine after the current message. Only the actor itself may call it.
func (d *dispatcher) stop() { d.stopped = true }
