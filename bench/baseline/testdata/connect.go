package main

import (
	"context"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/remote"
)

// connect uses the API of commit 8f47bcb, which has no sessions. It keeps its leases alive, as a
// session would.
func connect(ctx context.Context, system *actor.ActorSystem, server string) opener {
	var service client.Service
	if server == "" {
		service = must(actors.Start(system, actors.WithClock(actors.SystemClock())))
	} else {
		service = must(remote.Dial(ctx, server))
	}
	return func(name, lock string) func() error {
		c := must(client.Open(ctx, service, name))
		terms := client.Terms{TTL: 15 * time.Second, KeepAlive: true}
		return func() error { return must(c.Acquire(ctx, lock, terms)).Release(ctx) }
	}
}
