//go:build integration

package main

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

// members has the name and the address of each member.
var members = map[string]string{"a": "host-a:7421", "b": "host-b:7421", "c": "host-c:7421"}

// runMember is the smallest member, which docs/guides/embedded-cluster.md shows.
func runMember(system *actor.ActorSystem, name, dataDir, certDir string, schedule func(*client.Client) error) (err error) {
	replication := &durable.Cluster{Members: members}
	if certDir != "" {
		if replication.TLS, err = durable.LoadTLS(certDir); err != nil {
			return err
		}
	}
	journal, err := durable.Open(dataDir, durable.Config{Member: name, Cluster: replication})
	if err != nil {
		return err
	}
	defer journal.Close()
	engine, err := actors.Start(system, actors.Config{Journal: journal})
	if err != nil {
		return err
	}
	defer engine.Stop(context.Background()) // before the journal is closed
	return schedule(engine.Client())
}

func TestGuidesMembersShareTheirLocks(t *testing.T) {
	var listeners []net.Listener
	for name := range members {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		members[name] = l.Addr().String()
		listeners = append(listeners, l)
	}
	for _, l := range listeners {
		_ = l.Close()
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var tokens sync.Map
	var working, running sync.WaitGroup
	working.Add(len(members))
	for name := range members {
		system, dir, done := systemtest.New(t), t.TempDir(), sync.OnceFunc(working.Done)
		schedule := func(c *client.Client) error {
			defer working.Wait() // the others need this member for their quorum
			defer done()
			return c.WithLock(ctx, "L", func(_ context.Context, lease *client.Lease) error {
				if _, isRepeated := tokens.LoadOrStore(lease.Token(), name); isRepeated {
					t.Errorf("two members got the token %d", lease.Token())
				}
				return nil
			})
		}
		running.Go(func() {
			defer done()
			if err := runMember(system, name, dir, "", schedule); err != nil {
				t.Errorf("member %s: %v", name, err)
			}
		})
	}
	running.Wait()
}
