package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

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

func TestRemoteClients(t *testing.T) {
	t.Parallel()
	h := start(t, Config{})
	a, b := newSession(t, h.address, "a"), newSession(t, h.address, "b")
	l, err := a.Acquire(t.Context(), "L")
	check(t, err)
	extended := l.Extended()
	m, err := b.Acquire(t.Context(), "M")
	check(t, err)
	_, err = b.Acquire(t.Context(), "L", client.NoWait())
	if !errors.Is(err, client.ErrLocked) || !strings.Contains(err.Error(), `held by "a"`) {
		t.Errorf("got %v, want ErrLocked naming the holder", err)
	}

	waiting := async(func() error {
		_, err := a.Acquire(t.Context(), "M")
		return err
	})
	h.awaitWaiters("M", 1)
	select {
	case <-extended:
	case <-l.Context().Done():
		t.Fatalf("not kept alive while waiting: %v", context.Cause(l.Context()))
	}
	_, err = b.Acquire(t.Context(), "L")
	failure, _ := errors.AsType[*client.AcquireError](err)
	if !errors.Is(err, client.ErrDeadlock) || len(failure.Response.Cycle) != 2 {
		t.Errorf("got %v, want ErrDeadlock with a cycle of 2", err)
	}
	if err := m.Release(t.Context()); !errors.Is(err, client.ErrDeadlock) {
		t.Errorf("the victim's Release returned %v", err)
	}
	check(t, errors.Join(<-waiting, l.Release(t.Context()), a.Close(), b.Close()))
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
				if err == nil {
					if want := last.Add(1); int64(l.Token()) != want {
						t.Errorf("token = %d, want %d", l.Token(), want)
					}
					err = l.Release(t.Context())
				}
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

func TestServerLosesState(t *testing.T) {
	t.Parallel()
	h := startOn(t, listenFixed(), Config{})
	held, err := newSession(t, h.address, "job", client.SessionTTL(time.Minute)).Acquire(t.Context(), "L")
	check(t, err)
	h.stop()
	l, err := net.Listen("tcp", h.address)
	check(t, err)
	startOn(t, l, Config{})
	<-held.Context().Done()
	if err := context.Cause(held.Context()); !errors.Is(err, client.ErrSessionNotFound) {
		t.Errorf("lease ended with %v, want ErrSessionNotFound", err)
	}
}

// BenchmarkCycle measures acquire and release through one client and an in-memory server.
func BenchmarkCycle(b *testing.B) {
	for _, sessions := range []int{1, 64} {
		b.Run(fmt.Sprint("sessions=", sessions), func(b *testing.B) {
			c, err := client.Dial(b.Context(), client.Config{Endpoints: []string{start(b, Config{}).address}})
			check(b, err)
			defer c.Close()
			var cycles atomic.Int64
			var workers sync.WaitGroup
			b.ResetTimer()
			for range sessions {
				workers.Go(func() {
					s, err := c.NewSession(b.Context(), "job")
					for err == nil && cycles.Add(1) <= int64(b.N) {
						var l *client.Lease
						if l, err = s.Acquire(b.Context(), s.ID()); err == nil {
							err = l.Release(b.Context())
						}
					}
					if err != nil {
						b.Error(err)
					}
				})
			}
			workers.Wait()
		})
	}
}
