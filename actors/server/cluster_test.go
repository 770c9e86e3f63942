//go:build integration

package server

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// startCluster starts three members, of which a is the leader. The harnesses send their requests as
// an admin.
func startCluster(t *testing.T) (a, b, c *harness) {
	return startClusterWith(t, Config{Authenticate: byRole})
}

// startClusterWith is like startCluster, but gives every server a copy of config.
func startClusterWith(t *testing.T, config Config) (a, b, c *harness) {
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
		// The timeout allows for a busy machine.
		cluster := &durable.Cluster{Members: addresses, Timeout: 2 * time.Second}
		journal, err := durable.Open(t.TempDir(), durable.Config{Member: name, Cluster: cluster})
		check(t, err)
		t.Cleanup(func() { _ = journal.Close() })
		members[name] = startMember(t, listen(t), config, journal).as("admin")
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

func TestKeepAlivesThroughAFollower(t *testing.T) {
	_, b, _ := startCluster(t)
	id := b.hold("L")
	for range 3 { // all but the first wait for a shared batch
		b.retry("KeepAlive", `{"sessionId": %q}`, id).ok("leases.0.lock=L")
	}
}

func TestAdminActionsThroughAFollower(t *testing.T) {
	a, b, _ := startCluster(t)
	b.retry("AdminService/TransferLeader", `{"name": "x"}`).fails("failed_precondition", "CLUSTER_STATE")
	b.transferLeader("c")
	b.retry("AdminService/TransferLeader", `{"name": "c"}`).ok("cluster.leader=c") // it leads already

	add := fmt.Sprintf(`{"name": "d", "address": %q}`, startJoiner(t, "d"))
	b.retry("AdminService/AddMember", "%s", add).ok("cluster.members.3.name=d", "cluster.members.3.voter=true")
	a.stop()
	address := startJoiner(t, "a")
	b.retry("AdminService/ReplaceMember", `{"name": "a", "address": %q}`, address).
		ok("cluster.members.0.address="+address, "cluster.members.0.voter=true", "cluster.members.4=<nil>")
	b.retry("AdminService/RemoveMember", `{"name": "d"}`).ok("cluster.members.2.name=c", "cluster.members.3=<nil>")
	b.hold("L")
}

// startJoiner starts a member that waits to be added, and returns its address for other members.
func startJoiner(t *testing.T, name string) string {
	l := listenFixed()
	address := l.Addr().String()
	l.Close()
	cluster := &durable.Cluster{Members: map[string]string{name: address}, Join: true, Timeout: 2 * time.Second}
	journal, err := durable.Open(t.TempDir(), durable.Config{Member: name, Cluster: cluster})
	check(t, err)
	t.Cleanup(func() { _ = journal.Close() })
	startMember(t, listen(t), Config{}, journal)
	return address
}

func TestRemovingTheMemberThatWasCalled(t *testing.T) {
	a, b, c := startCluster(t)
	for _, member := range []*harness{a, b} { // the leader cannot be removed
		member.retry("AdminService/RemoveMember", `{"name": "a"}`).fails("failed_precondition", "CLUSTER_STATE")
	}

	want := []string{"cluster.leader=a", "cluster.members.1.name=c", "cluster.members.2=<nil>"}
	b.call("AdminService/RemoveMember", `{"name": "b"}`).ok(want...)
	c.hold("L")
	a.retry("AdminService/GetClusterStatus", `{}`).ok(want...)
	b.call("OpenSession", `{"name": "job"}`).fails("unavailable", "NOT_LOGGED")
}

func TestBackupThroughAFollower(t *testing.T) {
	a, b, _ := startCluster(t)
	a.hold("L")
	for i := range 4 { // random values, so that the backup has several chunks
		value := make([]byte, 40<<10)
		rand.Read(value)
		a.retry("Write", `{"lock": "L", "key": "%d", "token": 1, "value": "%s"}`,
			i, base64.StdEncoding.EncodeToString(value)).ok()
	}

	var backup []byte
	next := b.stream("AdminService/Backup", `{}`)
	for r := next(); r.body != ""; r = next() {
		chunk, err := base64.StdEncoding.DecodeString(r.ok("error=<nil>").get("data"))
		check(t, err)
		backup = append(backup, chunk...)
	}
	dir := filepath.Join(t.TempDir(), "restored")
	_, err := durable.Restore(dir, bytes.NewReader(backup), 1000, durable.Config{})
	check(t, err)
	journal, err := durable.Open(dir, durable.Config{})
	check(t, err)
	t.Cleanup(func() { _ = journal.Close() })
	const read = `{"lock": "L", "key": "3"}`
	want := a.retry("Read", read).ok().get("value")
	startMember(t, listen(t), Config{}, journal).retry("Read", read).ok("value=" + want)
}

func TestForwardedAdminRequestsAreAuditedOnce(t *testing.T) {
	audits := &messageCounter{text: "admin request"}
	logger := slog.New(slog.NewTextHandler(audits, nil))
	_, b, _ := startClusterWith(t, Config{Authenticate: byRole, Logger: logger})
	b.hold("L")
	for _, c := range []struct{ method, body string }{
		{"Revoke", `{"lock": "L", "token": 1}`},
		{"Backup", `{}`},
		{"TransferLeader", `{"name": "a"}`},
		{"RemoveMember", `{"name": "c"}`},
	} {
		audits.count.Store(0)
		b.call("AdminService/"+c.method, "%s", c.body).ok()
		if n := audits.count.Load(); n != 1 {
			t.Errorf("%s was logged %d times", c.method, n)
		}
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
	journal, err := durable.Open(t.TempDir(), durable.Config{Member: "a", Cluster: cluster})
	check(t, err)
	t.Cleanup(func() { _ = journal.Close() })
	audits := &messageCounter{text: "RevokeRequest"}
	logger := slog.New(slog.NewTextHandler(audits, nil))
	h := startMember(t, listen(t), Config{Logger: logger}, journal)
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

func TestCallsAreRarelyRetriedWhileThereIsNoLeader(t *testing.T) {
	a, b, c := startCluster(t)
	b.stop()
	c.stop()
	eventually(t, "the loss of the quorum", func() bool { return a.server.ready() != nil })
	attempts := 0
	_ = a.server.retryNotLogged(t.Context(), func() error {
		attempts++
		return pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "no leader")
	})
	// The shared wait may end just before the deadline, which adds one attempt.
	if limit := int(leaderWait/unreadyRetryDelay) + 2; attempts > limit {
		t.Errorf("got %d attempts, want at most %d", attempts, limit)
	}
}
