//go:build integration

package server

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// startCluster starts three members, of which a is the leader. The harnesses send their requests as
// an admin.
func startCluster(t *testing.T) (a, b, c *harness) {
	t.Parallel()
	addresses := map[string]string{}
	reserved := map[string]net.Listener{}
	members := map[string]*harness{}
	for _, name := range []string{"a", "b", "c"} {
		reserved[name] = listenFixed()
		addresses[name] = reserved[name].Addr().String()
	}
	for name, l := range reserved {
		l.Close()
		// The timeouts allow for a busy machine.
		cluster := &durable.Cluster{Members: addresses, Timeout: 2 * time.Second, WriteTimeout: time.Minute}
		journal, err := durable.Open(t.TempDir(), durable.Options{Member: name, Cluster: cluster})
		check(t, err)
		t.Cleanup(func() { _ = journal.Close() })
		members[name] = start(t, Config{Journal: journal, Authenticate: byRole}).as("admin")
		go members[name].server.ServeMembers()
	}
	for _, member := range members {
		member.transferLeader("a")
	}
	return members["a"], members["b"], members["c"]
}

func (h *harness) transferLeader(name string) {
	h.t.Helper()
	eventually(h.t, "leader "+name, func() bool {
		return h.call("AdminService/TransferLeader", `{"name": %q}`, name).get("cluster.leader") == name
	})
}

func TestFollowerForwards(t *testing.T) {
	a, b, c := startCluster(t)
	const user = "user zoë+100%"
	id := b.as(user).hold("L")
	a.retry("GetLock", `{"lock": "L"}`).ok("lock.holders.0.session.user=" + user)
	c.as(user).retry("KeepAlive", `{"sessionId": %q}`, id).ok("leases.0.lock=L")
	c.retry("KeepAlive", `{"sessionId": %q}`, id).fails("permission_denied", "PERMISSION_DENIED")
	b.as("user:other/").retry("ListLocks", `{}`).ok("locks=[]") // the leader knows the user's roles
	testBatch(t, b.as(user))

	b.as(user).call("AdminService/RemoveMember", `{"name": "c"}`).fails("permission_denied", "PERMISSION_DENIED")
	b.retry("AdminService/RemoveMember", `{"name": "x"}`).fails("failed_precondition", "CLUSTER_STATE")
	b.retry("AdminService/AddMember", `{"name": "x"}`).fails("invalid_argument", "INVALID_ARGUMENT")
	if r := b.retry("AdminService/Backup", `{}`).ok(); r.get("data") == "<nil>" {
		t.Errorf("Backup returned %s", r.body)
	}
	eventually(t, "readiness", func() bool { return b.getStatus("/readyz") == http.StatusOK })
}

func TestSharedKeepAliveReachesTheLeader(t *testing.T) {
	_, b, _ := startCluster(t)
	id := b.hold("L")
	b.retry("KeepAlive", `{"sessionId": %q}`, id).ok("leases.0.lock=L")

	batcher := b.server.keepAlives
	forward := batcher.forward
	shared := make(chan int, 1)
	batcher.mu.Lock()
	batcher.forward = func(user *access.User, calls []*sequencer.Call) {
		shared <- len(calls)
		forward(user, calls)
	}
	batcher.mu.Unlock()
	b.retry("KeepAlive", `{"sessionId": %q}`, id).ok("leases.0.lock=L")
	if len(shared) != 1 {
		t.Error("the second keepalive was not forwarded in a shared batch")
	}
}

func TestRenewConcurrentWithAcquire(t *testing.T) {
	a, _, _ := startCluster(t)
	id := a.open("job")
	a.retry("Acquire", `{"sessionId": %q, "seq": 1, "lock": "A", "ttl": "600s"}`, id).ok(granted)
	for seq := 2; seq < 50; seq++ {
		acquire := async(func() reply {
			return a.retry("Acquire", acquireJSON, id, seq, fmt.Sprint("B", seq))
		})
		a.retry("Renew", `{"sessionId": %q, "lock": "A", "token": 1, "ttl": "600s"}`, id).ok("lease.token=1")
		(<-acquire).ok(granted)
	}
}

func TestWaitersSurviveLeaderLoss(t *testing.T) {
	a, b, _ := startCluster(t)
	holder := b.hold("L")
	var ids []string
	var polls []<-chan reply
	for i := range 12 {
		id := b.open("waiter")
		ids = append(ids, id)
		polls = append(polls, async(func() reply {
			for {
				if r := b.retry("Acquire", acquireJSON, id, 1, "L"); r.get("status") != "ACQUIRE_STATUS_QUEUED" {
					return r
				}
			}
		}))
		b.awaitWaiters("L", i+1)
	}
	a.stop()
	for i, poll := range polls {
		b.retry("CloseSession", `{"sessionId": %q}`, holder).ok()
		(<-poll).ok(granted, fmt.Sprint("lease.token=", i+2))
		holder = ids[i]
	}
}

func TestWatchSurvivesLeaderChange(t *testing.T) {
	a, b, c := startCluster(t)
	var watches []func() reply
	for _, member := range []*harness{a, b, c} { // the old leader, a follower and the new leader
		watches = append(watches, member.stream("Watch", `{"afterRevision": 0}`))
	}
	b.hold("before")
	b.transferLeader("c")
	b.hold("after")
	for _, next := range watches {
		var revision int
		var lock string
		for lock != "after" {
			r := next().ok("error=<nil>")
			for i := 0; strconv.Itoa(revision) != r.get("revision"); i++ {
				revision++
				r.has(fmt.Sprintf("events.%d.revision=%d", i, revision))
				lock = r.get(fmt.Sprintf("events.%d.lock", i))
			}
		}
	}
}

// A messageCounter is a log destination that counts the lines with a given text.
type messageCounter struct {
	text  string
	count atomic.Int64
}

func (c *messageCounter) Write(line []byte) (int, error) {
	c.count.Add(int64(bytes.Count(line, []byte(c.text))))
	return len(line), nil
}

// The server retries the request while it waits for a leader.
func TestRevocationIsAuditedOnce(t *testing.T) {
	t.Parallel()
	members := map[string]string{}
	for _, name := range []string{"a", "b"} {
		l := listenFixed()
		members[name] = l.Addr().String()
		l.Close()
	}
	cluster := &durable.Cluster{Members: members}
	journal, err := durable.Open(t.TempDir(), durable.Options{Member: "a", Cluster: cluster})
	check(t, err)
	t.Cleanup(func() { _ = journal.Close() })
	audits := &messageCounter{text: "RevokeRequest"}
	logger := slog.New(slog.NewTextHandler(audits, nil))
	h := start(t, Config{Journal: journal, Logger: logger})
	h.call("AdminService/Revoke", `{"lock": "L", "token": 1}`).fails("unavailable", "NOT_LOGGED")
	if n := audits.count.Load(); n != 1 {
		t.Errorf("the revocation was logged %d times", n)
	}
}

func TestNoQuorum(t *testing.T) {
	a, b, c := startCluster(t)
	next := b.stream("Watch", `{}`)
	next().ok("events=[]")
	c.stop()
	a.stop()
	// When a stops, it transfers leadership to b, which then steps down for lack of a quorum.
	eventually(t, "loss of the leader", func() bool {
		status := b.call("AdminService/GetClusterStatus", `{}`).ok("cluster.members.2.name=c")
		return status.get("cluster.leader") == ""
	})
	b.call("OpenSession", `{"name": "job"}`).fails("unavailable", "NOT_LOGGED")
	if got := b.getStatus("/readyz"); got != http.StatusServiceUnavailable {
		t.Errorf("/readyz returned %d", got)
	}
	next().has("error.reason=REASON_NOT_LOGGED")
}

func TestProbesWriteNoLogEntry(t *testing.T) {
	a, b, _ := startCluster(t)
	// An election also writes entries, so repeat the measurement until none interferes.
	eventually(t, "probes without a commit", func() bool {
		before := a.commits.Load()
		for range 20 {
			if a.getStatus("/readyz") != http.StatusOK || b.getStatus("/readyz") != http.StatusOK {
				return false
			}
		}
		return before > 0 && a.commits.Load() == before
	})
}

// A client may retry a Write after NOT_LOGGED, so a follower must return that reason only if the
// leader certainly did not log the request.
func TestForwardingFailureReason(t *testing.T) {
	t.Parallel()
	leader := httptest.NewUnstartedServer(nil)
	leader.Config = New(nil, Config{}).httpServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		leader.Config.Close() // crashes after receiving the request
	}))
	leader.Start()
	defer leader.Close()
	frozen := listen(t) // completes the TCP handshake, but never responds
	defer frozen.Close()

	for _, c := range []struct {
		name, address string
		want          pb.Reason
	}{
		{"crashed", leader.Listener.Addr().String(), pb.Reason_REASON_OUTCOME_UNKNOWN},
		{"frozen", frozen.Addr().String(), pb.Reason_REASON_OUTCOME_UNKNOWN},
		{"down", "127.0.0.1:1", pb.Reason_REASON_NOT_LOGGED},
	} {
		peers := newPeers(func(context.Context, string) (net.Conn, error) {
			return net.Dial("tcp", c.address)
		})
		calls := []*sequencer.Call{{Request: new(pb.Request)}}
		err := peers.get(t.Context(), "a").forward(t.Context(), localUser, calls)
		if err.GetReason() != c.want {
			t.Errorf("%s leader: got %v (%v), want %v", c.name, err.GetReason(), err, c.want)
		}
	}
}

func TestChangeOfLeaderEndsThePause(t *testing.T) {
	a, b, _ := startCluster(t)
	retries := b.server.newBackoff()
	retries.delay = time.Hour
	a.transferLeader("b")
	retry := retries.wait(t.Context(), time.Now().Add(time.Hour))
	if !retry || retries.delay != minRetryDelay {
		t.Errorf("the next pause is %v, want %v", retries.delay, minRetryDelay)
	}
}
