package client

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Every client of a fleet dials a dead member at the same time.
func TestDeadEndpointIsDialedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dials atomic.Int32
		refuse := func(*conn, context.Context) error {
			dials.Add(1)
			return errors.New("connection refused")
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		d := newDialer(ctx, Config{Endpoints: []string{"localhost:1"}}, refuse)
		_, err := d.race(ctx, nil)
		n := dials.Load()
		if err == nil || n < 10 || n > 25 {
			t.Errorf("got %v after %d attempts in 10 s, want an error after 10 to 25", err, n)
		}
	})
}

func TestIdleClientStopsDialing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dials atomic.Int32
		var up atomic.Bool
		probe := func(*conn, context.Context) error {
			dials.Add(1)
			if up.Load() {
				return nil
			}
			return errors.New("connection refused")
		}
		var log strings.Builder
		n := &network{log: slog.New(slog.NewTextHandler(&log, nil))}
		n.ctx, n.cancel = context.WithCancel(t.Context())
		n.dialer = newDialer(n.ctx, Config{Endpoints: []string{"localhost:1"}}, probe)
		n.conn = n.dialer.newConn(0, false)
		defer n.close()

		n.failOver(n.conn, time.Now())
		time.Sleep(time.Minute)
		dials.Store(0)
		time.Sleep(time.Hour)
		synctest.Wait()
		if dials.Load() > 0 || !strings.Contains(log.String(), "localhost:1: connection refused") {
			t.Errorf("an idle client dialed %d times and logged %q", dials.Load(), &log)
		}

		time.AfterFunc(time.Minute, func() { up.Store(true) })
		if _, err := n.await(t.Context(), false); err != nil || !up.Load() {
			t.Errorf("the next request got %v, want it to wait for the endpoint", err)
		}
	})
}
