package transport

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors/internal/timing"
)

// nameMembers replaces the endpoints with names. The returned function sets how long a lookup takes
// from then on, and whether it fails.
func (f *fakeCluster) nameMembers() (setDNS func(delay time.Duration, err error)) {
	for i := range f.cfg.Endpoints {
		f.cfg.Endpoints[i] = fmt.Sprintf("%d.test:1", i+1)
	}
	var answer atomic.Pointer[func(context.Context) error]
	f.resolver.LookupHost = func(ctx context.Context, host string) ([]string, error) {
		return []string{"127.0.0." + host[:1]}, (*answer.Load())(ctx)
	}
	setDNS = func(delay time.Duration, err error) {
		synctest.Wait()
		answer.Store(new(func(ctx context.Context) error {
			timing.Sleep(ctx, delay)
			return errors.Join(err, ctx.Err())
		}))
	}
	setDNS(0, nil)
	return setDNS
}

func TestFailoverNeedsNoDNS(t *testing.T) {
	for delay, failure := range map[time.Duration]error{0: errors.New("no such host"), 5 * time.Second: nil, never: nil} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeCluster(t, 3)
			setDNS := f.nameMembers()
			c, err := f.dial(t.Context())
			wantResult(t, err, nil)
			defer c.Close()
			setDNS(delay, failure)
			f.members[0].goDark()
			_, err = keepAlive(within(t, 3250*ms+1), c)
			wantResult(t, err, nil)
		})
	}
}

func TestDialWaitsForSlowDNSOrNamesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3)
		setDNS := f.nameMembers()
		setDNS(25*time.Second, nil)
		_, err := f.dial(within(t, 3*time.Second))
		if want := "2.test:1: DNS is slow: no answer for 2.test after 3s"; !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		c, err := f.dial(within(t, 30*time.Second))
		wantResult(t, err, nil)
		c.Close()
	})
}
