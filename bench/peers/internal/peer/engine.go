package peer

import (
	"context"
	"errors"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/bench/internal/level"
)

// sessions is a System that opens one lkactor session per Client.
type sessions struct{ client *client.Client }

// NewRemote connects to lkactor serve. All clients share the connection.
func NewRemote(address string) (System, error) {
	ctx, cancel := context.WithTimeout(context.Background(), leadLimit)
	defer cancel()
	c, err := client.Dial(ctx, client.Config{Endpoints: []string{address}})
	if err != nil {
		return nil, err
	}
	return sessions{c}, nil
}

func (s sessions) Open(ctx context.Context, lock string) (Client, error) {
	session, err := s.client.NewSession(ctx, "bench", client.SessionTTL(ttl))
	if err != nil {
		return nil, err
	}
	return &sessionClient{session: session, lock: lock}, nil
}

func (s sessions) Close() error { return s.client.Close() }

type sessionClient struct {
	session *client.Session
	lock    string
	lease   *client.Lease
}

func (c *sessionClient) Acquire(ctx context.Context) (err error) {
	c.lease, err = c.session.Acquire(ctx, c.lock)
	return err
}

func (c *sessionClient) Release(ctx context.Context) error { return c.lease.Release(ctx) }

func (c *sessionClient) Close() error { return c.session.Close() }

// An Engine is a System backed by an embedded engine.
type Engine struct {
	sessions
	system  *actor.ActorSystem
	engine  *actors.Engine
	journal *durable.Journal // nil for an in-memory engine
}

// NewEngine starts an engine in its own actor system.
func NewEngine(config actors.Config) (*Engine, error) {
	system := level.NewSystem()
	e, err := actors.Start(system, config)
	if err != nil {
		return nil, err
	}
	return &Engine{sessions: sessions{e.Client()}, system: system, engine: e}, nil
}

// NewDurable starts an inline engine with a journal in dir.
func NewDurable(dir string) (*Engine, error) { return newStored(dir, durable.Options{}) }

func newStored(dir string, o durable.Options) (*Engine, error) {
	journal, err := durable.Open(dir, o)
	if err != nil {
		return nil, err
	}
	e, err := NewEngine(actors.Config{Journal: journal, Inline: true})
	if err != nil {
		return nil, errors.Join(err, journal.Close())
	}
	e.journal = journal
	return e, nil
}

// Close stops the engine and closes its journal.
func (e *Engine) Close() error {
	err := errors.Join(e.sessions.Close(), e.engine.Stop(context.Background()))
	e.system.Shutdown()
	if e.journal != nil {
		err = errors.Join(err, e.journal.Close())
	}
	return err
}
