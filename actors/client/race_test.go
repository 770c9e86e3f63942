package client

import (
	"context"
	"errors"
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
		_, err := newDialer(ctx, Config{Endpoints: []string{"localhost:1"}}, refuse).race(ctx, nil)
		if n := dials.Load(); err == nil || n < 10 || n > 25 {
			t.Errorf("got %v after %d attempts in 10 s, want an error after 10 to 25", err, n)
		}
	})
}
