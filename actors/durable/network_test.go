package durable

import (
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors/testutil/logtest"
)

// delayDNS makes every lookup take some time.
func (c *cluster) delayDNS(delay time.Duration) {
	c.network.change(func() { c.network.dnsDelay = delay })
}

// captureLog returns the log of the members that start from now on.
func (c *cluster) captureLog() *logtest.Buffer {
	log := new(logtest.Buffer)
	c.logger = slog.New(slog.NewTextHandler(log, nil))
	return log
}

// inDNSBubble is like synctest.Test, but lets the lookups end, which outlive their members.
func inDNSBubble(t *testing.T, f func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) })
		f(t)
	})
}

func TestMembersRestartWithoutTheDNS(t *testing.T) {
	t.Parallel()
	for name, delay := range map[string]time.Duration{"slow": 5 * time.Second, "silent": time.Hour} {
		t.Run(name, func(t *testing.T) {
			inDNSBubble(t, func(t *testing.T) {
				c := newCluster(t, Config{})
				c.converge()
				c.delayDNS(delay)
				log := c.captureLog()
				for _, name := range []string{"a", "b", "c"} {
					c.members[name].stop()
					began := time.Now()
					m := c.start(name)
					eventually(t, "the restarted member", m.isReady)
					equal(t, "it took less than 2 s", time.Since(began) < 2*time.Second, true)
					m.acquire(name)
					equal(t, "its status", c.next(m).statusOf(m).Error, "")
				}
				equal(t, "the log names the DNS as the cause", strings.Contains(log.String(), "DNS is slow"), true)
			})
		})
	}
}

func TestClusterFormsWithASlowDNS(t *testing.T) {
	t.Parallel()
	inDNSBubble(t, func(t *testing.T) {
		c := newStoppedCluster(t, "a", "b", "c")
		c.delayDNS(5 * time.Second)
		c.startAll()
		a := c.lead("a")
		b := c.members["b"]
		b.stop()
		wantError(t, errors.New(a.statusOf(b).Error), "DNS is slow", "connection refused")
	})
}

func TestDefaultListenAddressNeedsNoDNS(t *testing.T) {
	for address, want := range map[string]string{
		"locks-1.example:7421": ":7421",
		"localhost:7421":       "localhost:7421",
		"10.0.0.1:7421":        "10.0.0.1:7421",
		"[fe80::1%eth0]:7421":  "[fe80::1%eth0]:7421",
	} {
		o, _ := Config{Cluster: &Cluster{Members: map[string]string{"a": address}}}.withDefaults()
		equal(t, "the default for "+address, o.Cluster.Listen, want)
	}
}

// The table cannot learn the new address before the member has caught up, because the third member
// is down.
func TestMovedMemberGetsASnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		a := c.lead("a")
		c.members["b"].stop()
		for _, lock := range []string{"L", "M"} {
			a.acquire(lock)
			must(t, a.snapshot(t.Context()))
		}
		c.members["c"].stop()

		c.addresses["b"] = address("z")
		log := c.captureLog()
		b := c.start("b")
		eventually(t, "the moved member", b.isReady)
		synctest.Wait()
		equal(t, "log lines", strings.Count(log.String(), `msg="received a snapshot from the leader" leader=a`), 1)
		equal(t, "received snapshots", b.metric("snapshots.received"), 1)
		equal(t, "received snapshots on the leader", a.metric("snapshots.received"), 0)
		must(t, a.ReplaceMember(t.Context(), "b", address("z")))
	})
}

func TestDistanceIsNotTakenForOverload(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newStoppedCluster(t, "a", "b", "c")
		c.timeout = DefaultTimeout
		log := c.captureLog()
		for _, from := range c.addresses {
			c.network.between(from, c.allAddresses(), func(r *route) { r.latency = 75 * time.Millisecond })
		}
		c.startAll()
		c.converge()
		atStart := log.String() // every new cluster logs some warnings
		var jobs sync.WaitGroup
		for name, m := range c.members {
			jobs.Go(func() {
				for range 30 {
					m.retry(openRequest())
					if m.engine.Overloaded() {
						t.Errorf("%s is overloaded", name)
					}
				}
			})
		}
		jobs.Wait()
		if added := strings.TrimPrefix(log.String(), atStart); strings.Contains(added, "level=WARN") {
			t.Errorf("there are warnings:\n%s", added)
		}
	})
}

func TestManyStatusCallsOpenFewConnections(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		a := c.lead("a")
		c.network.between(address("a"), c.allAddresses(), func(r *route) { r.latency = time.Millisecond })
		var calls sync.WaitGroup
		for range 100 {
			calls.Go(func() { a.statusOf(a) })
		}
		synctest.Wait()
		var ends int
		c.network.change(func() { ends = len(c.network.conns) })
		if ends > 100 {
			t.Errorf("%d ends of connections are open", ends)
		}
		calls.Wait()
	})
}
