package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/bench/peers/internal/result"
	"github.com/leasekeeper/lkactor/bench/peers/internal/server"
)

// Of the clients that only keep a lock.
const (
	idleClients = 1000
	idleTTL     = 15 * time.Second // that of lkactor run
	idleLength  = 2 * idleTTL
)

// measureIdle has a server of its own for clients that keep a lock each, through a
// connection each.
func measureIdle(ctx context.Context, dir string) (idle *result.Idle, err error) {
	s, err := server.Lkactor(dir, "--memory")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.Stop()) }()
	for i := range idleClients {
		c, err := client.Dial(ctx, client.Config{Endpoints: []string{s.Address}})
		if err != nil {
			return nil, err
		}
		defer c.Close()
		name := fmt.Sprintf("idle-%d", i)
		session, err := c.NewSession(ctx, name, client.SessionTTL(idleTTL))
		if err != nil {
			return nil, err
		}
		if _, err := session.Acquire(ctx, name); err != nil {
			return nil, err
		}
	}
	time.Sleep(idleTTL / 3) // until all of them are only kept alive
	before := s.CPU()
	time.Sleep(idleLength)
	return &result.Idle{
		Clients: idleClients, TTL: idleTTL.Seconds(), Memory: float64(s.Memory()) / 1e6,
		CPU: 100 * (s.CPU() - before).Seconds() / idleLength.Seconds(),
	}, nil
}
