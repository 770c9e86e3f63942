// Package job lets Proto.Actor actors hold locks by exchanging messages.
//
// A job is an actor created by [Producer]. It has a child actor that owns its session. The job
// sends that child [Acquire], [Renew] and [Release], and receives [Granted], [Failed] and [Lost].
// All messages are pointers. The job needs no goroutine or timer of its own.
//
// The session actor runs in the job's process, so a process that freezes stops sending keepalives
// and loses its locks. The engine may be embedded, behind a server, or reached through
// Proto.Actor's remote package with [NewTransport]: only the [client.Client] differs.
package job

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
)

// Acquire requests a lock. The response is [Granted] or [Failed]. Requests are handled one at a
// time, in order; if 1,024 are pending, another fails with [client.ErrLimitExceeded].
type Acquire struct {
	Lock    string
	Options []client.Option
	// Timeout limits the wait, counted from when the previous request is done. Zero means no limit.
	Timeout time.Duration
}

// Renew extends a lease as [client.Lease.Renew] does. There is no response on success. If the
// request is rejected while the lease is still held, the job receives [Failed].
type Renew struct {
	Lease *Lease
	TTL   time.Duration
}

// Release ends a lease. There is no response. It does not wait for pending acquires, and it takes
// effect before later ones.
type Release struct{ Lease *Lease }

// Granted reports that the job holds a lock.
type Granted struct{ Lease *Lease }

// Failed reports that an [Acquire] or [Renew] failed with one of the errors of package client.
type Failed struct {
	Lock string
	Err  error
}

// Lost reports that a granted lease expired or was revoked. Err matches [client.ErrLeaseLost]. The
// job must stop using the lock and then send [Release].
type Lost struct {
	Lease *Lease
	Err   error
}

// A Lease is a [client.Lease] that belongs to a job. Its Renew and Release methods block, so they
// are for worker goroutines; in Receive, send the messages instead.
type Lease struct {
	*client.Lease
	ctx       context.Context
	cancel    context.CancelCauseFunc
	delivered atomic.Bool // the job has received Granted
}

// Context is like [client.Lease.Context], and is also canceled when the job stops or restarts. It
// is more current than [Lost], which may still be in the job's mailbox.
func (l *Lease) Context() context.Context { return l.ctx }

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
// A restarted job never receives messages from its previous session. To supervise the job's own
// children, use [actor.WithSupervisor]; the strategy must not stop or restart their siblings.
func Producer(
	c *client.Client, name string, newJob func(session *actor.PID) actor.Actor, opts ...client.SessionOption,
) actor.Producer {
	open := func(ctx context.Context) (*client.Session, error) { return c.NewSession(ctx, name, opts...) }
	sessionProps := actor.PropsFromProducer(func() actor.Actor { return newSessionActor(open) })
	return func() actor.Actor { return &jobActor{newJob: newJob, sessionProps: sessionProps} }
}

// jobActor wraps one incarnation of a job. It does two things that the session actor cannot do
// alone. It cancels the leases before the job handles Stopping or Restarting, which Proto.Actor
// delivers to a parent before its children. And it drops responses from an earlier incarnation's
// session, which remain in the mailbox across a restart.
type jobActor struct {
	newJob       func(session *actor.PID) actor.Actor
	sessionProps *actor.Props
	session      *actor.PID
	job          actor.Actor // nil if newJob panicked
	stopping     bool
}

func (a *jobActor) Receive(ctx actor.Context) {
	switch msg := ctx.Message().(type) {
	case *actor.Started:
		a.session = ctx.SpawnPrefix(a.sessionProps, "session")
		a.job = a.newJob(a.session)
	case *actor.Stopping, *actor.Restarting:
		if !a.stopping {
			a.stopping = true
			// This fails only if the session actor has stopped, which also cancels the leases.
			_ = ctx.RequestFuture(a.session, interrupt{}, interruptTimeout).Wait()
		}
	case *actor.Terminated:
		if a.session.Equal(msg.Who) {
			return
		}
	case *Granted, *Failed, *Lost:
		if a.stopping || !a.session.Equal(ctx.Sender()) {
			return
		}
		if granted, ok := msg.(*Granted); ok {
			granted.Lease.delivered.Store(true)
		}
	}
	if a.job != nil {
		a.job.Receive(ctx)
	}
}
