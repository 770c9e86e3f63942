//go:build linux

package main

import (
	"context"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/bench/internal/harness"
)

type lkactorService struct{ *harness.Cluster }

func (s lkactorService) start(ctx context.Context) (int, error) { return s.Start(ctx) }
func (s lkactorService) kill(member int)                        { s.Members[member].Kill() }
func (s lkactorService) processes() []*harness.Member           { return s.Members }

func (s lkactorService) term(ctx context.Context) (int64, error) {
	status, err := s.Status(ctx, s.Members[0])
	return status.GetLeaderSince().AsTime().UnixNano(), err
}

func (s lkactorService) dial(ctx context.Context, members ...int) (conn, error) {
	var config client.Config
	for _, i := range members {
		config.Endpoints = append(config.Endpoints, s.Members[i].Endpoint)
	}
	c, err := client.Dial(ctx, config)
	return lkactorConn{c}, err
}

type lkactorConn struct{ *client.Client }

func (c lkactorConn) open(ctx context.Context) (session, error) {
	s, err := c.NewSession(ctx, "bench")
	return &lkactorSession{Session: s}, err
}

type lkactorSession struct {
	*client.Session
	lease *client.Lease
}

func (s *lkactorSession) acquire(ctx context.Context, lock string) (err error) {
	s.lease, err = s.Acquire(ctx, lock)
	return err
}

func (s *lkactorSession) acquireRetrying(ctx context.Context, lock string) error {
	return s.acquire(ctx, lock) // the client retries by itself
}

func (s *lkactorSession) release(ctx context.Context) error { return s.lease.Release(ctx) }
func (s *lkactorSession) ended() bool                       { return s.Err() != nil }
