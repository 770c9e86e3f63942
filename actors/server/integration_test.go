//go:build integration

package server

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
)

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
