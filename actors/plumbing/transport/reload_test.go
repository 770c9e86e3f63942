package transport

import (
	"crypto/tls"
	"io/fs"
	"net/http"
	"path"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// reloadAfter makes each reload take d, and return the key "new".
func (f *fakeCluster) reloadAfter(t *testing.T, d time.Duration) {
	var running atomic.Int32
	f.cfg.APIKey = "old"
	f.cfg.Reload = func() (*tls.Config, string, error) {
		if running.Add(1) > 1 {
			t.Error("Reload is called concurrently")
		}
		defer running.Add(-1)
		time.Sleep(d)
		return nil, "new", nil
	}
	t.Cleanup(func() { time.Sleep(d) })
}

// requireNewKey makes all members reject every key but "new".
func (f *fakeCluster) requireNewKey() {
	for _, m := range f.members {
		m.on(anyRPC, func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.Header.Get("Authorization") != "Bearer new":
				answerStatus(http.StatusUnauthorized)(w, r)
			case path.Base(r.URL.Path) == "Batch":
				answerBatch(w, r)
			default:
				answerAfter(0)(w, r)
			}
		})
	}
}

func TestReloadThatHangsBlocksOnlyOneAttempt(t *testing.T) {
	for size, want := range map[int]time.Duration{1: 4 * time.Second, 3: 6 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeCluster(t, size)
			f.reloadAfter(t, time.Hour)
			c := f.connect(t)
			f.members[0].dropConns()
			if size > 1 {
				f.members[0].goDark()
			}
			start := time.Now()
			_, err := keepAlive(within(t, time.Minute), c)
			c.DescribeFailure(nil) // as the expiry of a lease does
			c.Close()
			if took := time.Since(start); err != nil || took != want {
				t.Errorf("%d members: got %v after %v, want a response after %v", size, err, took, want)
			}
			before := countCalls(f.members, "KeepAlive")
			time.Sleep(2 * time.Hour)
			if before == 0 || countCalls(f.members, "KeepAlive") != before {
				t.Error("a request was sent after Close")
			}
		})
	}
}

func TestReloadThatIsSlowFailsNoCall(t *testing.T) {
	for _, size := range []int{1, 3} {
		for _, d := range []time.Duration{300 * ms, 12 * time.Second} {
			synctest.Test(t, func(t *testing.T) {
				f := newFakeCluster(t, size)
				f.reloadAfter(t, d)
				c := f.connect(t)
				f.requireNewKey()
				var n atomic.Int32
				concurrently(20, ms, func() {
					call := getLock
					if n.Add(1)%2 == 0 {
						call = write
					}
					if err := call(within(t, time.Minute), c); err != nil {
						t.Errorf("%d members, %v: %v", size, d, err)
					}
				})
			})
		}
	}
}

func TestReloadIsRetriedAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 1)
		var reloads atomic.Int32
		f.cfg.APIKey = "old"
		f.cfg.Reload = func() (*tls.Config, string, error) {
			if reloads.Add(1) == 1 {
				return nil, "", fs.ErrNotExist
			}
			return nil, "new", nil
		}
		c := f.connect(t)
		f.requireNewKey()
		if err := getLock(within(t, time.Minute), c); err != nil {
			t.Errorf("got %v after %d reloads, want a response", err, reloads.Load())
		}
	})
}

func TestReloadRescuesADialWithAnOutdatedKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3)
		f.reloadAfter(t, 1900*ms)
		f.requireNewKey()
		f.connect(t)
	})
}

func TestRouteThatIsRemovedDuringAReloadIsDiscarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 1)
		f.reloadAfter(t, time.Second)
		n := f.connect(t).network
		r := n.routes[1]
		time.AfterFunc(ms, func() {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.routes[1] = newRoute(r.endpoint)
			r.discard(errReplaced)
		})
		_, err := n.try(t.Context(), r, probeRequest)
		if err != nil || n.current == r || r.conn != nil {
			t.Errorf("got %v, or the route is still in use", err)
		}
	})
}
