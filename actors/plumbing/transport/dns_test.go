package transport

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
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

// shareName makes one name the only endpoint. The returned function gives it the addresses of the
// members with the given indexes. They come in that order, or in a new one each time if shuffled.
func (f *fakeCluster) shareName(shuffled bool) (list func(members ...int)) {
	f.addresses = f.cfg.Endpoints
	f.cfg.Endpoints = []string{"locks.test:1"}
	var listed atomic.Pointer[[]int]
	f.resolver.LookupHost = func(context.Context, string) (ips []string, _ error) {
		time.Sleep(ms) // so that the first attempt begins without the answer
		for _, i := range *listed.Load() {
			ips = append(ips, fmt.Sprint("127.0.0.", i+1))
		}
		if shuffled {
			rand.Shuffle(len(ips), func(i, j int) { ips[i], ips[j] = ips[j], ips[i] })
		}
		return ips, nil
	}
	return func(members ...int) { listed.Store(&members) }
}

// dialName returns a client, and the index of the member that it has chosen.
func (f *fakeCluster) dialName(t *testing.T) (*Client, int) {
	c, err := f.dial(within(t, time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c, slices.IndexFunc(f.members, func(m *fakeMember) bool { return len(m.calls(probeRPC)) > 0 })
}

func TestEachAddressOfANameIsAnEndpoint(t *testing.T) {
	for name, fault := range map[string]func(*fakeMember){
		"frozen":     func(m *fakeMember) { m.on(anyRPC, answerAfter(never)) },
		"leaderless": func(m *fakeMember) { m.on(anyRPC, noLeader) },
		"rejecting":  func(m *fakeMember) { m.on(anyRPC, answerStatus(http.StatusUnauthorized)) },
		"dark":       (*fakeMember).goDark,
		"down":       func(m *fakeMember) { m.down.Store(true); m.dropConns() },
	} {
		t.Run(name, func(t *testing.T) {
			for _, size := range []int{3, 5} {
				chosen := make(map[int]bool)
				for run := range 40 {
					synctest.Test(t, func(t *testing.T) {
						f := newFakeCluster(t, size)
						list := f.shareName(run%2 == 0)
						list([]int{0, 1, 2, 3, 4}[:size]...)
						c, current := f.dialName(t)
						chosen[current] = true
						for i := range size / 2 {
							fault(f.members[(current+i)%size])
						}
						_, err := keepAlive(within(t, 3100*ms), c)
						wantResult(t, err, nil)
					})
				}
				if len(chosen) == 1 {
					t.Error("all clients have chosen the same member")
				}
			}
		})
	}
}

func TestKeepAliveFindsAWayAfterTheAddressesHaveChanged(t *testing.T) {
	for _, before := range []int{1, 3, 4, 5} {
		for range 40 {
			synctest.Test(t, func(t *testing.T) {
				f := newFakeCluster(t, 7)
				list := f.shareName(false)
				list([]int{1, 2, 3, 4, 5}[:before]...)
				c, current := f.dialName(t)
				list(0, current, 6)
				for _, m := range f.members[1:6] {
					m.on(anyRPC, answerAfter(never))
				}
				_, err := keepAlive(within(t, 4100*ms), c)
				wantResult(t, err, nil)
			})
		}
	}
}

func TestDialFailsOnlyIfNoAddressAcceptsTheClient(t *testing.T) {
	for rejecting, want := range map[int]error{1: nil, 2: nil, 3: ErrPermissionDenied} {
		for range 20 {
			synctest.Test(t, func(t *testing.T) {
				f := newFakeCluster(t, 3)
				list := f.shareName(false)
				list(0, 1, 2)
				for _, m := range f.members[:rejecting] {
					m.on(anyRPC, answerStatus(http.StatusUnauthorized))
				}
				ctx := within(t, time.Second)
				c, err := f.dial(ctx)
				wantResult(t, err, want)
				wantResult(t, ctx.Err(), nil)
				if err == nil {
					c.Close()
				}
			})
		}
	}
}

func TestMemberThatIsDownDoesNotCountAsItsRejectingNeighbor(t *testing.T) {
	for range 20 {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeCluster(t, 3)
			list := f.shareName(false)
			list(0, 1, 2)
			f.members[0].down.Store(true)
			f.members[1].on(anyRPC, answerStatus(http.StatusUnauthorized))
			f.members[2].on(anyRPC, noLeader)
			time.AfterFunc(5*time.Second, func() { f.members[2].on(anyRPC, answerAfter(0)) })
			f.dialName(t)
		})
	}
}

func TestMemberThatIsDownDoesNotHideARejection(t *testing.T) {
	for range 20 {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeCluster(t, 2)
			list := f.shareName(false)
			list(0, 1)
			f.members[0].down.Store(true)
			f.members[1].on(anyRPC, answerStatus(http.StatusUnauthorized))
			_, dialErr := f.dial(within(t, 5*time.Second))
			_, _, statusErr := clusterStatus(within(t, 5*time.Second), f.cfg, &f.resolver)
			for _, err := range []error{dialErr, statusErr} {
				if !errors.Is(err, ErrPermissionDenied) || !strings.Contains(err.Error(), "401") {
					t.Errorf("got %v, want the rejection", err)
				}
			}
		})
	}
}

func TestClusterStatusAsksEachAddress(t *testing.T) {
	for id, want := range map[string]string{"x": `leader "c"`, "y": "different clusters"} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeCluster(t, 3)
			list := f.shareName(false)
			list(0, 1, 2)
			f.members[0].on(anyRPC, answerView("x", ""))
			f.members[1].on(anyRPC, answerAfter(never))
			f.members[2].on(anyRPC, answerView(id, "c"))
			view, _, err := clusterStatus(within(t, time.Minute), f.cfg, &f.resolver)
			if got := fmt.Sprintf("leader %q, error %v", view.GetLeader(), err); !strings.Contains(got, want) {
				t.Errorf("got %s, want %s", got, want)
			}
		})
	}
}

// An attempt may have chosen its route just before the ring was rebuilt.
func TestRemovedRouteDoesNotBecomeCurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3)
		list := f.shareName(false)
		list(0, 1, 2)
		c, _ := f.dialName(t)
		n := c.network
		n.currentEndpoints()
		removed := n.routes[2]
		list(0, 1)
		f.resolver.Await(t.Context(), f.cfg.Endpoints[0])
		n.currentEndpoints()
		_, err := n.try(t.Context(), removed, probeRequest)
		if err != nil || n.current == removed || removed.conn != nil {
			t.Errorf("got %v, or the route is still in use", err)
		}
	})
}
