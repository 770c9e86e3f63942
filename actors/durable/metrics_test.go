package durable

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/sdk/metric/metricdata"
)

// absent stands for a metric that a member does not report.
const absent = -1

// metric collects the member's metrics, and returns the value of an integer gauge or counter.
func (m *testMember) metric(name string) int64 {
	var data metricdata.ResourceMetrics
	must(m.t, m.reader.Collect(m.t.Context(), &data))
	for _, found := range data.ScopeMetrics[0].Metrics {
		if found.Name != "lkactor."+name {
			continue
		}
		switch values := found.Data.(type) {
		case metricdata.Gauge[int64]:
			return values.DataPoints[0].Value
		case metricdata.Sum[int64]:
			return values.DataPoints[0].Value
		}
	}
	return absent
}

func TestMetricsShowMemberThatTakesNoPart(t *testing.T) {
	t.Parallel()
	// Each fault returns the member that suffers from it.
	faults := map[string]func(*cluster, *testMember, *brake) *testMember{
		"cut off": func(c *cluster, m *testMember, _ *brake) *testMember {
			c.isolate(m, true)
			return m
		},
		"wiped": func(c *cluster, m *testMember, _ *brake) *testMember {
			m.stop()
			must(c.t, os.RemoveAll(m.dir))
			return c.start(m.Member())
		},
	}
	for activity, stall := range stalls {
		faults["stalled while "+activity] = func(_ *cluster, m *testMember, b *brake) *testMember {
			stall(m, b)
			return m
		}
	}
	for name, fault := range faults {
		runBubble(t, name, func(t *testing.T) {
			c, brakes := newBrakedCluster(t, "a", "b", "c")
			leader := c.leader()
			follower := c.next(leader)
			equal(t, "reachable voters before", leader.metric("voters.reachable"), 3)
			equal(t, "readiness before", follower.metric("ready"), 1)
			equal(t, "reachable voters on a follower", follower.metric("voters.reachable"), absent)

			follower = fault(c, follower, brakes[follower])
			leader.openSession()
			time.Sleep(10 * time.Second)
			equal(t, "voters", leader.metric("voters"), 3)
			equal(t, "reachable voters", leader.metric("voters.reachable"), 2)
			equal(t, "the leader's readiness", leader.metric("ready"), 1)
			equal(t, "readiness", follower.metric("ready"), 0)
		})
	}
}

func TestMetricsCountElections(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := newBrakedCluster(t, "a", "b", "c")
		old := c.leader()
		next := c.next(old)
		must(t, old.TransferLeader(t.Context(), next.Member()))
		c.converge()
		equal(t, "elections of the old leader", old.metric("elections"), 1)
		equal(t, "elections of the new leader", next.metric("elections"), 1)
		equal(t, "elections of the third member", c.next(next).metric("elections"), 0)
	})
}
