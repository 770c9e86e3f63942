package durable

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/durable/internal/join"
	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/node"
	"github.com/leasekeeper/lkactor/actors/durable/internal/peer"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func wantReason(t *testing.T, what string, err error, want pb.Reason) {
	t.Helper()
	if detail, _ := errors.AsType[*pb.Error](err); detail.GetReason() != want {
		t.Errorf("%s: got %v, want %v", what, err, want)
	}
	if unknown := want == pb.Reason_REASON_OUTCOME_UNKNOWN; errors.Is(err, client.ErrOutcomeUnknown) != unknown {
		t.Errorf("%s: %v matches ErrOutcomeUnknown: got %t, want %t", what, err, !unknown, unknown)
	}
}

// A messageFilter selects the Raft messages that a cluster loses.
type messageFilter struct {
	drops atomic.Pointer[func(*raftpb.Message) bool]
}

// drop loses the messages of the given types to a member, or all of them if no type is given.
func (f *messageFilter) drop(to *testMember, types ...raftpb.MessageType) {
	f.drops.Store(new(func(m *raftpb.Message) bool {
		return m.GetTo() == to.parts.self.ID && (len(types) == 0 || slices.Contains(types, m.GetType()))
	}))
}

type filteredNetwork struct {
	node.Network
	filter *messageFilter
}

func (n filteredNetwork) Send(m *raftpb.Message) {
	if drops := n.filter.drops.Load(); drops == nil || !(*drops)(m) {
		n.Network.Send(m)
	}
}

// newFilteredCluster starts the members a, b and c.
func newFilteredCluster(t *testing.T) (*cluster, *messageFilter) {
	filter := new(messageFilter)
	c := newStoppedCluster(t, "a", "b", "c")
	c.intercept = func(_ string, network node.Network) node.Network { return filteredNetwork{network, filter} }
	c.startAll()
	return c, filter
}

// reportAs answers the probes of a member that is not running.
func (c *cluster) reportAs(m member.Member, report func() join.Report) {
	server, err := peer.Listen(m.Address, peer.Config{
		Self:    m,
		Cluster: func() uuid.UUID { return uuid.Nil },
		Members: func() *member.Table { return new(member.Table) },
		Network: host{c.network, m.Address},
		Timeout: c.timeout,
		Logger:  slog.New(slog.DiscardHandler),
	})
	must(c.t, err)
	server.Handle("/report", peer.Anyone, func(w http.ResponseWriter, _ *http.Request, _ peer.Sender) error {
		r := report()
		r.Identity.ID = m.ID
		r.Identity.Name = m.Name
		return json.NewEncoder(w).Encode(r)
	})
	server.Start(func(err error) { c.t.Error(err) })
	c.t.Cleanup(server.Close)
}

// Another member could have become the leader, and have acknowledged later requests.
func TestE2_LeaderWithoutQuorumMakesNoBackup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, filter := newFilteredCluster(t)
		c.lead("a")
		c.converge()
		c.members["c"].stop()
		filter.drop(c.members["b"])
		var calls sync.WaitGroup
		for _, name := range []string{"a", "b"} {
			m := c.members[name]
			calls.Go(func() {
				var backup bytes.Buffer
				wantReason(t, "backup on "+name, m.Backup(t.Context(), &backup), pb.Reason_REASON_NOT_LOGGED)
				equal(t, "bytes written", backup.Len(), 0)
			})
			calls.Go(func() {
				wantReason(t, "transfer on "+name, m.TransferLeader(t.Context(), "a"), pb.Reason_REASON_NOT_LOGGED)
			})
		}
		calls.Wait()
	})
}

// stallBackup starts a backup that nothing reads, until the caller calls abort.
func (m *testMember) stallBackup() (abort func()) {
	r, w := io.Pipe()
	go m.Backup(m.t.Context(), w)
	synctest.Wait()
	return func() { r.Close() }
}

func TestBackupsRunOneAtATime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := start(t, tempDir(t), Config{})
		m.acquire("L")
		abort := m.stallBackup()
		m.acquire("M")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		wantError(t, m.Backup(ctx, io.Discard), context.DeadlineExceeded.Error())
		abort()
		m.backUp()
	})
}

func TestForwardedBackupEndsSoonAfterItsLeadersTerm(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		a := c.lead("a")
		abort := a.stallBackup()
		defer abort()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		failure := make(chan error)
		go func() { failure <- c.members["b"].Backup(ctx, io.Discard) }()
		synctest.Wait()

		began := time.Now()
		must(t, a.TransferLeader(t.Context(), "c"))
		wantError(t, <-failure)
		equal(t, "time until the backup failed", time.Since(began).Round(time.Second), 5*time.Second)
	})
}

func TestForwardedBackupFailsWithItsLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		a := c.lead("a")
		abort := a.stallBackup()
		failure := make(chan error)
		go func() { failure <- c.members["b"].Backup(t.Context(), io.Discard) }()
		synctest.Wait()

		a.failBeforePortCloses()
		abort()
		wantError(t, <-failure)
	})
}

func TestForwardedBackupFailsIfItsLeaderFailsMidway(t *testing.T) {
	if testing.Short() {
		t.Skip("replicates 6 MiB")
	}
	useLargeSegments(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		a := c.lead("a")
		// The backup exceeds HTTP/2's window of 4 MiB, so the leader waits for the reader.
		token := a.acquire("L").Lease.Token
		random := make([]byte, 48<<10)
		for i := range 100 {
			rand.Read(random)
			value := base64.StdEncoding.EncodeToString(random)
			a.do(&pb.WriteRequest{Lock: "L", Key: strconv.Itoa(i), Value: value, Token: token})
		}
		r, w := io.Pipe()
		defer r.Close()
		go func() { w.CloseWithError(c.members["b"].Backup(t.Context(), w)) }()
		_, err := r.Read(make([]byte, 1))
		must(t, err)
		synctest.Wait()

		a.failBeforePortCloses()
		_, err = io.Copy(io.Discard, r)
		wantError(t, err)
	})
}

// failBeforePortCloses makes the member fail. Its members' port outlasts the sequencer, so a
// response in progress can still end normally.
func (m *testMember) failBeforePortCloses() {
	stop := m.parts.stop
	m.parts.stop = func() {
		time.Sleep(time.Second)
		stop()
	}
	m.parts.fail(errors.New("failure"))
	synctest.Wait()
}

func TestForwardedActionIsNotLoggedOnlyIfItWasNotSent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		a := c.lead("a")
		c.converge()
		c.firewall(func(from, to string) bool { return from == address("b") && to == address("a") })
		synctest.Wait()
		wantReason(t, "without a link", c.members["b"].RemoveMember(t.Context(), "c"), pb.Reason_REASON_NOT_LOGGED)
		c.isolate(a, true)
		err := c.members["c"].RemoveMember(t.Context(), "b")
		wantReason(t, "without a response", err, pb.Reason_REASON_OUTCOME_UNKNOWN)
	})
}

func TestAddMemberChecksTheMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		a := c.lead("a")
		wantError(t, a.AddMember(t.Context(), "d", "192.0.2.1:1"), "beyond loopback")
		outdated := member.Member{ID: 4, Name: "d", Address: address("d")}
		c.reportAs(outdated, func() join.Report { return join.Report{Version: 0} })
		wantError(t, a.AddMember(t.Context(), "d", address("d")), "upgrade it")
		c.addresses["b"] = address("z")
		c.dir = tempDir(t)
		c.start("b")
		wantError(t, a.AddMember(t.Context(), "b", address("z")), "already exists")
		wantError(t, a.ReplaceMember(t.Context(), "a", address("a")), "it is the leader")
		equal(t, "members", a.memberList(), "a b c")

		// The leader needs no connection to know that it is a member.
		c.network.dropDials(func(_, to string) bool { return to == address("a") })
		must(t, a.AddMember(t.Context(), "a", address("a")))
	})
}

// A voterCounter fails the test if a member ever has more than two other voters.
type voterCounter struct {
	node.Network
	t *testing.T
}

func (n voterCounter) SetPeers(others []member.Member) {
	if voters := (&member.Table{Members: others}).ConfState().Voters; len(voters) > 2 {
		n.t.Errorf("the other voters are %v", others)
	}
	n.Network.SetPeers(others)
}

func TestReplacementNeverEnlargesTheQuorum(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		c.lead("a")
		c.members["b"].stop()
		c.intercept = func(_ string, network node.Network) node.Network { return voterCounter{network, t} }
		c.start("b")
		c.intercept = nil
		c.members["c"].stop()
		must(t, os.RemoveAll(c.members["c"].dir))
		c.start("c")
		must(t, c.leader().ReplaceMember(t.Context(), "c", address("c")))
		equal(t, "members", c.members["b"].memberList(), "a b c")
	})
}

func TestChangeReturnsOnceASlowFollowerHasAppliedIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		a := c.lead("a")
		c.members["c"].stop()
		c.options = slowDisk(50 * time.Millisecond)
		slow := c.start("c")
		eventually(t, "the slow member", slow.isReady)
		c.options = Config{}
		c.addresses["d"] = address("d")
		c.start("d")

		must(t, a.AddMember(t.Context(), "d", address("d")))
		equal(t, "voters after the addition", len(slow.parts.node.Members().ConfState().Voters), 4)
		must(t, a.RemoveMember(t.Context(), "d"))
		equal(t, "voters after the removal", len(slow.parts.node.Members().ConfState().Voters), 3)
	})
}

func TestLearnerDoesNotCount(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		a := c.lead("a")
		c.addresses["d"] = address("d")
		d := c.start("d")
		must(t, join.Invite(t.Context(), a.parts.dialer, d.parts.self))
		n := a.parts.node
		addition := member.Change{Kind: member.AddLearner, Member: d.parts.self}
		must(t, n.ChangeMembers(t.Context(), n.View(), n.Members(), addition))
		eventually(t, "the learner", d.isReady)

		voters, reachable := a.Voters()
		equal(t, "voters and reachable voters", [2]int{voters, reachable}, [2]int{3, 3})
		wantError(t, a.TransferLeader(t.Context(), "d"), "not a reachable voter")
		c.members["c"].stop()
		wantError(t, a.RemoveMember(t.Context(), "b"), "no quorum")
	})
}

func TestSuccessorIsUpToDate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, filter := newFilteredCluster(t)
		a := c.lead("a")
		c.converge()
		filter.drop(c.members["b"], raftpb.MsgApp)
		for range 65 {
			a.openSession()
		}
		// The member that lags responds first.
		c.network.between(address("a"), []string{address("c")}, func(r *route) { r.latency = time.Millisecond })
		must(t, a.TransferLeader(t.Context(), ""))
		equal(t, "leader", a.Leader(), "c")

		filter.drop(a)
		eventually(t, "the loss of the leader", func() bool { return a.Leader() == "" })
		wantError(t, c.leader().TransferLeader(t.Context(), "a"), "not a reachable voter that follows this leader")
	})
}

func TestTransferFailsIfTheSuccessorLosesItsElection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, filter := newFilteredCluster(t)
		a := c.lead("a")
		filter.drop(c.members["b"], raftpb.MsgVoteResp)
		wantReason(t, "transfer", a.TransferLeader(t.Context(), "b"), pb.Reason_REASON_OUTCOME_UNKNOWN)
	})
}

func TestMemberThatIsCatchingUpIsNotReady(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, filter := newFilteredCluster(t)
		a := c.lead("a")
		b := c.members["b"]
		b.stop()
		a.acquire("L")
		filter.drop(b, raftpb.MsgApp)
		b = c.start("b")
		time.Sleep(time.Second)
		wantError(t, b.Ready(), "is catching up")
		filter.drops.Store(nil)
		eventually(t, "readiness", b.isReady)
	})
}

func TestMemberBecomesAVoterOnlyOnceItHasCaughtUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, filter := newFilteredCluster(t)
		a := c.lead("a")
		c.addresses["d"] = address("d")
		filter.drop(c.start("d")) // it still responds to probes, and reports no problem
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		wantError(t, a.AddMember(ctx, "d", address("d")), "has not caught up")
		equal(t, "members", a.memberList(), "a b c d?")
	})
}

func TestStoppedMemberSaysSo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := start(t, tempDir(t), Config{})
		m.acquire("L")
		m.stop()
		wantError(t, m.TransferLeader(t.Context(), ""), "has stopped")
	})
}
