// Package locktest tests code that uses locks, against a real engine and on a fake clock.
//
//	func TestExport(t *testing.T) {
//		locktest.Run(t, func(t *testing.T, env *locktest.Env) {
//			// Use env.Client and env.System.
//		})
//	}
//
// The test runs in a [testing/synctest] bubble. Time advances whenever all of its goroutines are
// blocked, so an hour of leases and timeouts takes milliseconds. The code under test must not use
// the network or sleep while it holds a mutex, because either stops the clock. So does waiting for
// a channel or a context that was created outside the bubble.
//
// To inject other faults than those of [Env.Disconnect], wrap an engine in your own
// [client.Transport], and close that client before the test ends.
package locktest

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

// An Env is the environment of one test. It is safe for concurrent use.
type Env struct {
	// System runs the engine, and can run the test's actors. It logs warnings and errors to the
	// test's output.
	System *actor.ActorSystem

	// Client reaches an in-memory engine whose tokens start at 1, and which allows [client.Once].
	// The test must not close it.
	Client *client.Client

	network *network
}

// Run calls test in a new synctest bubble, with a new engine.
//
// When test and its cleanups have returned, Run reconnects all sessions and gives them one TTL to
// end. Any session that is still open then has leaked, and fails the test. A job that was neither
// finished nor stopped is such a leak.
func Run(t *testing.T, test func(t *testing.T, env *Env)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		handler := slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})
		system := systemtest.New(t, systemtest.Logger(slog.New(handler)))
		engine, err := actors.Start(system, actors.Config{TokenFloor: actors.NoTokenFloor, ForgetOnce: true})
		if err != nil {
			t.Fatal(err)
		}

		network := newNetwork(engine.Transport())
		env := &Env{System: system, Client: client.New(network), network: network}
		t.Cleanup(func() {
			env.checkLeaks(t, admin.New(engine.Client()))
			env.stop(t, engine)
		})
		test(t, env)
	})
}

// Disconnect loses all requests and responses of the sessions with the given name, including those
// that open later, until [Env.Reconnect]. The engine expires such a session after its TTL. The test
// fails if no session ever has that name.
//
// Jobs join a lock's queue in order, so a job that is disconnected before it has a session also
// delays the later jobs for its lock. To avoid that, disconnect it once its work has begun.
//
// A disconnected job is not frozen: its timers still cancel the contexts of its leases in time. To
// test fencing, use a job that ignores its context. Calls that need no session, such as
// [client.Client.Write], are never lost.
func (e *Env) Disconnect(name string) { e.network.setDisconnected(name, true) }

// Reconnect undoes [Env.Disconnect]. A session that has not expired continues.
func (e *Env) Reconnect(name string) { e.network.setDisconnected(name, false) }

func (e *Env) checkLeaks(t *testing.T, c *admin.Client) {
	synctest.Wait()
	for _, name := range e.network.reconnectAll() {
		t.Errorf("locktest: no session was named %q, so disconnecting it had no effect", name)
	}

	// A session that could not be closed is no leak. It gets no keepalives, so it expires.
	var ttl time.Duration
	for session := range c.Sessions(context.Background(), "") { //nolint:errcheck // the next loop reports it
		ttl = max(ttl, session.GetTtl().AsDuration())
	}
	time.Sleep(ttl + time.Second)

	for session, err := range c.Sessions(context.Background(), "") {
		if err != nil {
			t.Errorf("locktest: %v", err)
			return
		}
		var locks []string
		for _, l := range session.Leases {
			locks = append(locks, l.Lock)
		}
		t.Errorf("locktest: session %q leaked, holding %q; close it, or stop its job", session.Info.Name, locks)
	}
}

func (e *Env) stop(t *testing.T, engine *actors.Engine) {
	// This cancels the functions and leases of leaked sessions, so that their jobs end.
	_ = e.Client.Close()
	err := engine.Stop(context.Background())
	if err != nil {
		t.Errorf("locktest: the engine failed: %v", err)
	}
}
