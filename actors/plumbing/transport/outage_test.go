package transport

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// The outages in docs/start/concepts.md allow for the time that a client needs to notice that a
// single server is back. Each begins as a keepalive is sent, 5 s after the previous one.
func TestKeepAliveReachesARestartedServerInTime(t *testing.T) {
	const (
		s        = time.Second
		interval = 5 * s
		goMargin = 250 * ms // a Go job is stopped this long before its deadline
	)
	for _, test := range []struct {
		ttl, margin     time.Duration
		silent, refused time.Duration // the outages
	}{
		{15 * s, goMargin, 5 * s, 9 * s},
		{120 * s, goMargin, 110 * s, 114 * s},
		{15 * s, 5 * s, 3 * s, 4 * s}, // lkactor run stops its job a third of the TTL early
		{120 * s, 40 * s, 70 * s, 74 * s},
	} {
		for _, outage := range []time.Duration{test.silent, test.refused} {
			t.Run(fmt.Sprint(test.ttl, test.margin, outage), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := newFakeCluster(t, 1)
					c := f.connect(t)
					server := f.members[0]
					if outage == test.silent {
						server.goDark()
					} else {
						server.down.Store(true)
						server.on(anyRPC, answerStatus(http.StatusBadGateway))
					}
					time.AfterFunc(outage, func() {
						server.dark.Store(false)
						server.down.Store(false)
						server.on(anyRPC, nil)
					})
					left := test.ttl*999/1000 - interval - test.margin
					_, err := keepAlive(within(t, left), c)
					wantResult(t, err, nil)
				})
			})
		}
	}
}
