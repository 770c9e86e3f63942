package main

import (
	"context"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
)

// connect uses the current API. testdata/connect.go is its equivalent for the baseline.
func connect(ctx context.Context, system *actor.ActorSystem, server string) opener {
	var c *client.Client
	if server == "" {
		c = must(actors.Start(system, actors.Config{})).Client()
	} else {
		c = must(client.Dial(ctx, client.Config{Endpoints: []string{server}}))
	}
	return func(name, lock string) func() error {
		s := must(c.NewSession(ctx, name))
		return func() error { return must(s.Acquire(ctx, lock)).Release(ctx) }
	}
}
