//go:build unix && integration

package main

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
)

func TestSchedulerSurvivesLossOfLeader(t *testing.T) {
	t.Run("automanaged", func(t *testing.T) { testLossOfLeader(t, false) })
	t.Run("etcd", func(t *testing.T) { testLossOfLeader(t, true) })
}

func TestNodeReportsUnreachableEtcd(t *testing.T) {
	t.Parallel()
	node := exec.CommandContext(t.Context(), os.Args[0], "-data", t.TempDir(), "-etcd", "127.0.0.1:1")
	node.Env = append(os.Environ(), roleVariable+"=127.0.0.1:0")
	if out, _ := node.CombinedOutput(); !strings.Contains(string(out), "cannot reach etcd at 127.0.0.1:1") {
		t.Errorf("the node printed:\n%s", out)
	}
}

func testLossOfLeader(t *testing.T, withEtcd bool) {
	began := time.Now()
	h := newHarness(t, withEtcd)
	for _, name := range names {
		h.awaitOutput(name, "all jobs finished")
	}
	if withEtcd {
		h.checkRegisteredInEtcd()
	}
	// The node with the monitor will become the leader, and die.
	monitor := h.awaitMonitor(client.Token(began.UnixMicro())) // AutoTokenFloor is above this
	victim := monitor.node
	submitter := names[(slices.Index(names, victim)+1)%len(names)]

	gate := h.acquire("gate")
	table := h.acquire("tables/0") // delays the deadlocking jobs until the leader dies
	before := h.submit(submitter, "first")
	token := h.nextToken(0)
	for _, name := range []string{submitter, victim} {
		h.transferLeader(name)
		token = h.nextToken(token)
	}
	if after := h.holders("first/"); !maps.Equal(after, before) {
		t.Fatalf("leadership transfers changed the holders from %v to %v", before, after)
	}

	h.must(table.Release(h.ctx))
	h.kill(victim)
	token = h.nextToken(token)
	monitor = h.awaitMonitor(monitor.token)
	h.awaitOutput(monitor.node, "monitor: "+submitter+" has")
	h.await("the dead node's jobs to run elsewhere", func() bool {
		now := h.holders("first/")
		return len(now) == gatedJobs && countOn(now, victim) == 0
	})
	h.must(gate.Release(h.ctx))
	h.awaitOutput(submitter, "finished batch first")
	for lock, old := range before {
		h.checkFinished(lock, old, old.node == victim)
	}

	// The node returns with its old directory and ports, and gets grains again.
	h.start(victim, "main")
	h.awaitOutput(victim, "all jobs finished")
	h.awaitOutput(monitor.node, "monitor: "+victim+" has 0 jobs left")
	gate = h.acquire("gate")
	h.submit(submitter, "second")

	// A monitor that loses its lease becomes a standby again.
	_, err := admin.New(h.client).Revoke(h.ctx, "monitor", monitor.token, false)
	h.must(err)
	h.awaitMonitor(monitor.token)

	// A node that is asked to stop leaves no session to expire.
	h.must(h.processes[victim].Process.Signal(syscall.SIGTERM))
	h.must(h.processes[victim].Wait())
	for session, err := range admin.New(h.client).Sessions(h.ctx, "") {
		h.must(err)
		if strings.HasSuffix(session.Info.Name, "@"+victim) {
			t.Errorf("session %s is still open", session.Info.Name)
		}
	}
	h.must(gate.Release(h.ctx))
	h.awaitOutput(submitter, "finished batch second")
	h.nextToken(token)
}

// checkRegisteredInEtcd checks that the nodes really use etcd.
func (h *harness) checkRegisteredInEtcd() {
	h.Helper()
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{h.etcd}})
	h.must(err)
	defer c.Close()
	registered, err := c.Get(h.ctx, "/protoactor/", clientv3.WithPrefix())
	h.must(err)
	if len(registered.Kvs) != len(names) {
		h.Fatalf("etcd has %d nodes, want %d", len(registered.Kvs), len(names))
	}
}

// A holder is a job that holds a lock.
type holder struct {
	job, node string
	token     client.Token
}

// holders returns the holders of the locks with a prefix, by lock.
func (h *harness) holders(prefix string) map[string]holder {
	all := map[string]holder{}
	for lock, err := range admin.New(h.client).Locks(h.ctx, prefix) {
		h.must(err)
		for _, held := range lock.Holders {
			job, node, _ := strings.Cut(held.Session.Name, "@")
			all[lock.Name] = holder{job: job, node: node, token: client.Token(held.Lease.Token)}
		}
	}
	return all
}

func countOn(holders map[string]holder, node string) (count int) {
	for _, held := range holders {
		if held.node == node {
			count++
		}
	}
	return count
}

// submit makes a node submit a batch, and returns the gated jobs once they all hold their locks.
func (h *harness) submit(node, batch string) (gated map[string]holder) {
	h.Helper()
	_, err := fmt.Fprintln(h.processes[node].input, batch)
	h.must(err)
	h.await("the gated jobs of batch "+batch, func() bool {
		gated = h.holders(batch + "/")
		return len(gated) == gatedJobs
	})
	for _, name := range names {
		if countOn(gated, name) == 0 {
			h.Fatalf("%s runs none of %v", name, gated)
		}
	}
	return gated
}

// checkFinished checks that a gated job has written to its lock, and whether it needed a new lease.
func (h *harness) checkFinished(lock string, old holder, wantNewLease bool) {
	h.Helper()
	writer, _, err := h.client.Read(h.ctx, lock, "exported-by")
	h.must(err)
	if writer != old.job {
		h.Errorf("%s was written by %q, want %q", lock, writer, old.job)
	}
	state, err := admin.New(h.client).GetLock(h.ctx, lock)
	h.must(err)
	hasNewLease := client.Token(state.LastToken) > old.token
	if hasNewLease != wantNewLease {
		h.Errorf("%s: the last token is %d after %v; want a new lease: %v", lock, state.LastToken, old, wantNewLease)
	}
}

// awaitMonitor waits for a monitor with a token above previous, and for all other running nodes to
// stand by.
func (h *harness) awaitMonitor(previous client.Token) (monitor holder) {
	h.Helper()
	h.await("a new monitor and its standbys", func() bool {
		monitor = h.holders("monitor")["monitor"]
		state, err := admin.New(h.client).GetLock(h.ctx, "monitor")
		h.must(err)
		return monitor.token > previous && len(state.Waiters) == len(h.processes)-1
	})
	h.awaitOutput(monitor.node, fmt.Sprint("monitor: started with token ", monitor.token))
	return monitor
}

func (h *harness) acquire(lock string) *client.Lease {
	h.Helper()
	session, err := h.client.NewSession(h.ctx, "test", client.SessionTTL(time.Minute))
	h.must(err)
	l, err := session.Acquire(h.ctx, lock)
	h.must(err)
	return l
}

// nextToken returns a new token of one lock, which must be above the previous one.
func (h *harness) nextToken(previous client.Token) client.Token {
	h.Helper()
	l := h.acquire("probe")
	h.must(l.Release(h.ctx))
	if l.Token() <= previous {
		h.Errorf("token %d follows %d", l.Token(), previous)
	}
	return l.Token()
}

func (h *harness) transferLeader(name string) {
	h.Helper()
	_, err := fmt.Fprintln(h.processes[name].input, "lead")
	h.must(err)
	h.awaitOutput(name, "took the lead")
}
