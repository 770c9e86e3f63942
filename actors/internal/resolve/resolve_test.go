package resolve

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A world is a DNS and a network. Addresses that start with 1 accept connections, those with 2
// refuse them, those with 3 are silent, and those with 4 accept them after 1 s.
type world struct {
	Dialer

	mu      sync.Mutex
	delay   time.Duration
	ips     []string // nil makes lookups fail
	queries int
	open    int
}

type fakeConn struct {
	net.Conn
	world   *world
	address string
}

func (c fakeConn) Close() error {
	c.world.mu.Lock()
	defer c.world.mu.Unlock()
	c.world.open--
	return nil
}

func inWorld(t *testing.T, test func(*testing.T, *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := new(world)
		w.LookupHost = w.lookupHost
		w.DialIP = w.connect
		test(t, w)
		time.Sleep(lookupTimeout)
	})
}

func (w *world) answer(delay time.Duration, ips ...string) {
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.delay = delay
	w.ips = ips
}

func (w *world) lookupHost(ctx context.Context, _ string) ([]string, error) {
	w.mu.Lock()
	w.queries++
	delay, ips := w.delay, w.ips
	w.mu.Unlock()
	select {
	case <-time.After(delay):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if ips == nil {
		return nil, errors.New("no such host")
	}
	return ips, nil
}

func (w *world) connect(ctx context.Context, address string) (net.Conn, error) {
	switch address[0] {
	case '2':
		return nil, errors.New("refused")
	case '3':
		<-ctx.Done()
		return nil, errors.New("timeout")
	case '4':
		time.Sleep(time.Second)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.open++
	return fakeConn{world: w, address: address}, nil
}

// wantDial dials the host h, and checks the resulting address or error, and how long that took.
func (w *world) wantDial(t *testing.T, limit time.Duration, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	start := time.Now()
	conn, err := w.Dial(ctx, "h:7")
	result := fmt.Sprint(err)
	if err == nil {
		result = conn.(fakeConn).address
	}
	if got := fmt.Sprintf("%s in %v", result, time.Since(start)); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestDial(t *testing.T) {
	const never = time.Hour
	for name, test := range map[string]struct {
		before string // the earlier answer, if any
		delay  time.Duration
		now    string
		want   string
	}{
		"first lookup is slow":    {"", 5 * time.Second, "1.0.0.1", "1.0.0.1:7 in 5s"},
		"first lookup fails":      {"", 0, "", "DNS failed: no such host in 0s"},
		"first lookup is silent":  {"", never, "", "DNS is slow: no answer for h after 10s in 10s"},
		"fresh answer wins":       {"1.0.0.1", 100 * time.Millisecond, "1.0.0.2", "1.0.0.2:7 in 100ms"},
		"lookup fails":            {"1.0.0.1", 0, "", "1.0.0.1:7 in 0s"},
		"lookup is silent":        {"1.0.0.1", never, "", "1.0.0.1:7 in 250ms"},
		"late answer has moved":   {"3.0.0.1", 5 * time.Second, "1.0.0.2", "1.0.0.2:7 in 5s"},
		"late answer is the same": {"4.0.0.1", time.Second, "4.0.0.1", "4.0.0.1:7 in 1.25s"},
		"old address refuses": {
			"2.0.0.1", never, "",
			"DNS is slow: no answer for h after 300ms; at the last known address: refused in 250ms",
		},
		"first address refuses":   {"", 0, "2.0.0.1 1.0.0.2", "1.0.0.2:7 in 0s"},
		"first address is silent": {"", 0, "3.0.0.1 1.0.0.2", "1.0.0.2:7 in 250ms"},
		"first address is slow":   {"", 0, "4.0.0.1 2.0.0.2 3.0.0.3", "4.0.0.1:7 in 1s"},
		"all addresses fail":      {"", 0, "2.0.0.1 3.0.0.2", "refused in 10s"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				if test.before != "" {
					w.answer(0, test.before)
					w.Prefetch("h:7")
				}
				w.answer(test.delay, append([]string(nil), strings.Fields(test.now)...)...)
				w.wantDial(t, 10*time.Second, test.want)
			})
		})
	}
}

func TestLookupOutlivesItsDials(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.answer(5*time.Second, "1.0.0.1")
		w.wantDial(t, 2*time.Second, "DNS is slow: no answer for h after 2s in 2s")
		w.wantDial(t, 2*time.Second, "DNS is slow: no answer for h after 4s in 2s")
		if w.Problem("h:7") == nil || w.Problem("other:7") != nil {
			t.Error("only h should have a problem")
		}
		time.Sleep(time.Minute)
		if err := w.Problem("h:7"); err != nil || w.queries != 1 {
			t.Errorf("got the problem %v after %d lookups", err, w.queries)
		}
		w.wantDial(t, 2*time.Second, "1.0.0.1:7 in 250ms")
		w.wantDial(t, 2*time.Second, "1.0.0.1:7 in 0s") // the lookup has had its head start
	})
}

func TestAddressesSurviveAnyNumberOfFailures(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.answer(0, "1.0.0.1")
		w.Prefetch("h:7")
		w.answer(0)
		for range 3 {
			w.wantDial(t, time.Second, "1.0.0.1:7 in 0s")
			time.Sleep(24 * time.Hour)
		}
	})
}

func TestSuggestionIsTheLastResort(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.answer(time.Second)
		w.Suggest("h:7", "1.0.0.8")
		w.Suggest("h:7", "1.0.0.9")
		w.wantDial(t, time.Second, "1.0.0.9:7 in 250ms")
		time.Sleep(time.Second)
		w.answer(0, "2.0.0.1")
		w.wantDial(t, time.Second, "refused in 0s")
		w.answer(0)
		w.wantDial(t, time.Second, "1.0.0.9:7 in 0s")
		w.answer(0, "1.0.0.1")
		w.wantDial(t, time.Second, "1.0.0.1:7 in 0s")
		w.answer(0)
		w.wantDial(t, time.Second, "1.0.0.1:7 in 0s")
	})
}

func TestOnlyAVerifiedConnectionUsesTheAddressOfADeletedName(t *testing.T) {
	for verified, want := range map[bool]string{true: "1.0.0.1:7 in 0s", false: "DNS failed: lookup h: gone in 0s"} {
		inWorld(t, func(t *testing.T, w *world) {
			w.Verified = verified
			w.answer(0, "1.0.0.1")
			w.Prefetch("h:7")
			synctest.Wait()
			w.LookupHost = func(context.Context, string) ([]string, error) {
				return nil, &net.DNSError{Name: "h", Err: "gone", IsNotFound: true}
			}
			w.wantDial(t, time.Second, want)
			w.wantDial(t, time.Second, want)
		})
	}
}

func TestLosingConnectionIsClosed(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.answer(0, "4.0.0.1", "1.0.0.2")
		w.wantDial(t, time.Minute, "1.0.0.2:7 in 250ms")
		synctest.Sleep(time.Minute)
		if w.open != 1 {
			t.Errorf("%d connections are open", w.open)
		}
	})
}

func TestIPAddressNeedsNoLookup(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		for _, address := range []string{"1.0.0.1:7", "[::1]:7", ":7"} {
			w.Prefetch(address)
			if _, err := w.Dial(t.Context(), address); err != nil || w.queries != 0 {
				t.Errorf("%s: got %v after %d lookups", address, err, w.queries)
			}
		}
	})
}

func TestOldestHostIsForgotten(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		for i := range maxHosts + 1 {
			w.Prefetch(fmt.Sprintf("h%d:7", i))
			time.Sleep(time.Second)
		}
		if len(w.lookups) != maxHosts || w.Problem("h0:7") != nil || w.Problem("h1:7") == nil {
			t.Errorf("%d hosts are remembered, or the wrong ones", len(w.lookups))
		}
	})
}

func TestAddressesSurviveAFailureOfTheNameServer(t *testing.T) {
	for _, failure := range []*net.DNSError{{IsTimeout: true}, {IsTemporary: true}, {Err: "server misbehaving"}} {
		inWorld(t, func(t *testing.T, w *world) {
			w.answer(0, "1.0.0.1")
			w.Await(t.Context(), "h:7")
			w.LookupHost = func(context.Context, string) ([]string, error) { return nil, failure }
			w.wantDial(t, time.Second, "1.0.0.1:7 in 0s")
			w.wantDial(t, time.Second, "1.0.0.1:7 in 0s")
		})
	}
}

func TestDialServer(t *testing.T) {
	for _, test := range []struct {
		answer     string
		n, servers int
		order      string
	}{
		{"1.0.0.3 1.0.0.1 1.0.0.2", 4, 3, "1.0.0.2"},
		{"1.0.0.1 1.0.0.1", 1, 1, "1.0.0.1"},
		{"::1 1.0.0.1", 1, 1, "::1 1.0.0.1"},
		{"1.0.0.1 1.0.0.2 ::1 ::2", 1, 2, "1.0.0.2 ::2"},
		{"::1 1.0.0.1 1.0.0.2", 1, 2, "1.0.0.2"},
	} {
		inWorld(t, func(t *testing.T, w *world) {
			w.answer(0, strings.Fields(test.answer)...)
			var order []string
			w.DialIP = func(_ context.Context, address string) (net.Conn, error) {
				ip, _, _ := net.SplitHostPort(address)
				order = append(order, ip)
				return nil, errors.New("refused")
			}
			_, _ = w.DialServer(t.Context(), "h:7", test.n)
			if servers := w.Servers("h:7"); servers != test.servers || strings.Join(order, " ") != test.order {
				t.Errorf("%+v: got %d servers and the order %v", test, servers, order)
			}
		})
	}
}
