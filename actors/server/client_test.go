package server

import (
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/leasekeeper/lkactor/actors/client"
)

func newSession(t testing.TB, address, name string, options ...client.SessionOption) *client.Session {
	t.Helper()
	c, err := client.Dial(t.Context(), client.Config{Endpoints: []string{address}})
	check(t, err)
	t.Cleanup(func() { _ = c.Close() })
	s, err := c.NewSession(t.Context(), name, options...)
	check(t, err)
	return s
}

// Cutting all connections causes no error, no overlap, and no lost or repeated grant.
func TestCutConnections(t *testing.T) {
	t.Parallel()
	h := startOn(t, listenFixed(), Config{})
	var last atomic.Int64
	var stopping atomic.Bool
	var workers sync.WaitGroup
	for range 6 {
		s := newSession(t, h.address, "job")
		workers.Go(func() {
			for !stopping.Load() {
				l, err := s.Acquire(t.Context(), "L")
				if err != nil {
					t.Error(err)
					return
				}
				want := last.Add(1)
				if int64(l.Token()) != want {
					t.Errorf("token = %d, want %d", l.Token(), want)
				}
				err = l.Release(t.Context())
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for range 15 {
		goal := last.Load() + 20
		eventually(t, "progress", func() bool { return last.Load() >= goal })
		check(t, h.server.Close())
		l, err := net.Listen("tcp", h.address)
		check(t, err)
		h.server = New(h.engine, Config{})
		go h.server.Serve(l)
	}
	stopping.Store(true)
	workers.Wait()
}

// runCycles acquires and releases a lock in a new session until all workers have done b.N cycles.
func runCycles(b *testing.B, c *client.Client, cycles *atomic.Int64) error {
	s, err := c.NewSession(b.Context(), "job")
	if err != nil {
		return err
	}
	for {
		if cycles.Add(1) > int64(b.N) {
			break
		}
		l, err := s.Acquire(b.Context(), s.ID())
		if err != nil {
			return err
		}
		if err := l.Release(b.Context()); err != nil {
			return err
		}
	}
	return nil
}

// BenchmarkCycle measures acquire and release through one client and an in-memory server.
func BenchmarkCycle(b *testing.B) {
	for _, sessions := range []int{1, 64} {
		b.Run(fmt.Sprint("sessions=", sessions), func(b *testing.B) {
			h := start(b, Config{})
			c, err := client.Dial(b.Context(), client.Config{Endpoints: []string{h.address}})
			check(b, err)
			defer c.Close()
			var cycles atomic.Int64
			var workers sync.WaitGroup
			b.ResetTimer()
			for range sessions {
				workers.Go(func() {
					if err := runCycles(b, c, &cycles); err != nil {
						b.Error(err)
					}
				})
			}
			workers.Wait()
		})
	}
}
