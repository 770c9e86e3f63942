package job

import (
	"maps"
	"sync/atomic"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
)

// Producer returns a producer of job actors. At every start and restart, it calls newJob with the
// PID of a new session actor. The session actor opens a session, with the given name and options,
// when it receives the first [Acquire]. If that session expires, the next Acquire opens a new one.
//
// When a job stops or restarts:
//
//  1. The contexts of its leases are canceled and its pending acquires are withdrawn.
//  2. It receives Stopping or Restarting. If it has worker goroutines, it waits for them there.
//  3. The session is closed, which passes the locks on. A lease that the job never received leaves
//     no minimum hold.
//
// After step 1 the job receives nothing from that session, and its pending ReenterAfter
// continuations are dropped. To supervise the job's own children, use [actor.WithSupervisor].
func Producer(
	c *client.Client, name string, newJob func(session *actor.PID) actor.Actor, opts ...client.SessionOption,
) actor.Producer {
	open := newOpener(c, name, opts)
	return func() actor.Actor {
		return &jobActor{newJob: newJob, open: open, futures: make(map[*actor.Future]origin)}
	}
}

// jobActor wraps one incarnation of a job. It ties the session actor to the job's lifecycle, and
// drops the messages that became obsolete while they were in the job's mailbox.
//
// The session actor is not a child of the job. Proto.Actor keeps delivering ordinary messages to a
// stopping actor until its children have stopped, so a job could start new work after Stopping.
type jobActor struct {
	newJob  func(session *actor.PID) actor.Actor
	open    opener
	owner   *owner
	session *actor.PID  // nil unless the session actor is running
	job     actor.Actor // nil if newJob panicked, or if the actor was revived
	// futures has the origin of each acquire that the job has requested with a future, until the
	// job passes that future to ReenterAfter. A job may never do that, so only the latest future
	// stays here beyond the current message.
	futures map[*actor.Future]origin
	latest  *actor.Future
}

func (a *jobActor) Receive(ctx actor.Context) {
	switch ctx.Message().(type) {
	case *actor.Started:
		// If a restart crosses a stop, Proto.Actor revives the actor after it has stopped.
		if restartStateOf(ctx).stopped {
			return
		}
		a.start(ctx)
	case *actor.Stopping, *actor.Restarting:
		if restartStateOf(ctx).stopped {
			return
		}
		if a.session != nil {
			session := a.session
			a.session = nil
			// These futures fail only if the session actor has stopped already.
			_ = ctx.RequestFuture(session, interrupt{}, stopTimeout).Wait()
			defer func() { _ = ctx.PoisonFuture(session).Wait() }()
		}
	case *actor.Stopped:
		restartStateOf(ctx).stopped = true
	}
	if a.job == nil {
		return
	}
	wanted := a.owner.claim(ctx.Message())
	if wanted {
		maps.DeleteFunc(a.futures, func(f *actor.Future, _ origin) bool { return f != a.latest })
		a.job.Receive(jobContext{Context: ctx, actor: a})
	}
}

func (a *jobActor) start(ctx actor.Context) {
	a.owner = &owner{job: ctx.Self()}
	mailbox := actor.Unbounded(a.owner)
	props := actor.PropsFromProducer(
		func() actor.Actor { return newSessionActor(a.owner, a.open) },
		actor.WithMailbox(mailbox),
	)
	a.session = ctx.ActorSystem().Root.SpawnPrefix(props, ctx.Self().Id+"/session")
	a.job = a.newJob(a.session)
}

// jobContext is the context that a job sees. Continuations bypass Receive, so it filters them.
type jobContext struct {
	actor.Context
	actor *jobActor
}

func (c jobContext) RequestFuture(pid *actor.PID, msg any, timeout time.Duration) *actor.Future {
	future := c.Context.RequestFuture(pid, msg, timeout)
	if _, ok := msg.(*Acquire); ok {
		owner := c.actor.owner
		c.actor.latest = future
		c.actor.futures[future] = origin{owner: owner, generation: owner.generation.Load()}
	}
	return future
}

func (c jobContext) ReenterAfter(future *actor.Future, continuation func(any, error)) {
	a := c.actor
	requested, isAcquire := a.futures[future]
	delete(a.futures, future)
	if isAcquire {
		onCompletion(c.ActorSystem(), future, func(outcome any) {
			if granted, ok := outcome.(*Granted); ok {
				granted.Lease.inContinuation.Store(true)
			}
		})
	}
	c.Context.ReenterAfter(future, func(response any, err error) {
		// Proto.Actor runs a continuation even after the incarnation that registered it has ended.
		ended := a.session == nil
		// A timeout does not say which request it belongs to, so claim cannot filter it.
		silenced := isAcquire && requested.obsolete()
		if ended || silenced {
			return
		}
		wanted := a.owner.claim(response)
		if wanted {
			continuation(response, err)
		}
	})
}

// An owner is the state that one incarnation of a job shares with its session actor. It is also
// the middleware of that actor's mailbox, so it sees a release during Send, before the job can
// take the next message from its own mailbox.
type owner struct {
	job *actor.PID
	// generation counts the ReleaseAll and interrupt messages that have been sent.
	generation atomic.Uint64
}

func (o *owner) MessagePosted(envelope any) {
	switch msg := actor.UnwrapEnvelopeMessage(envelope).(type) {
	case *Release:
		if msg.Lease != nil {
			msg.Lease.released.Store(true)
		}
	case *ReleaseAll, interrupt:
		o.generation.Add(1)
	}
}

func (*owner) MailboxStarted()     {}
func (*owner) MessageReceived(any) {}
func (*owner) MailboxEmpty()       {}

// claim reports whether the job should receive msg, and records that it does.
func (o *owner) claim(msg any) bool {
	switch msg := msg.(type) {
	case *Granted:
		if msg.Lease == nil || !o.isMine(msg.Lease.origin) {
			return true
		}
		if !msg.Lease.wanted() {
			return false
		}
		msg.Lease.delivered.Store(true)
		msg.Lease.inContinuation.Store(false)
	case *Failed:
		if msg.renewed != nil && o.isMine(msg.renewed.origin) {
			return msg.renewed.wanted()
		}
		if o.isMine(msg.origin) {
			return !msg.origin.obsolete()
		}
	case *Lost:
		if msg.Lease == nil || !o.isMine(msg.Lease.origin) {
			return true
		}
		for _, l := range msg.leases {
			if l.delivered.Load() && l.wanted() {
				msg.Lease = l
				return true
			}
		}
		return false
	}
	return true
}

// isMine reports whether a request came from any incarnation of this job. A job may also receive
// messages that another job has forwarded.
func (o *owner) isMine(request origin) bool {
	return request.owner != nil && request.owner.job.Equal(o.job)
}

// An origin says which incarnation of a job a request belongs to, and when it was sent.
type origin struct {
	owner      *owner
	generation uint64
}

// obsolete reports whether the job has sent ReleaseAll, stopped or restarted since the request.
func (o origin) obsolete() bool { return o.owner.generation.Load() != o.generation }
