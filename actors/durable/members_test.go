package durable

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/durable/internal/join"
	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/peer"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// memberList returns the names in the member's configuration. Non-voters get a question mark.
func (m *testMember) memberList() string {
	status, err := m.Status(m.t.Context())
	must(m.t, err)
	var names []string
	for _, s := range status.Members {
		if !s.Voter {
			s.Name += "?"
		}
		names = append(names, s.Name)
	}
	return strings.Join(names, " ")
}

// wantWaiting checks that the member stays out of any cluster and explains why.
func (m *testMember) wantWaiting(reason string) {
	m.t.Helper()
	time.Sleep(10 * time.Second)
	_, err := m.Status(m.t.Context())
	wantError(m.t, err, "has not joined", reason)
	equal(m.t, "reason", m.try(openRequest()).GetError().GetReason(), pb.Reason_REASON_NOT_LOGGED)
}

func TestGrowFromSingleServer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := newStoppedCluster(t, "a")
		a := start(t, filepath.Join(c.dir, "a"), Config{})
		a.acquire("L")
		err := a.AddMember(ctx, "b", address("b"))
		wantError(t, err, "single server")
		a.stop()

		a = c.start("a")
		for _, name := range []string{"b", "c"} {
			c.addresses[name] = address(name)
			m := c.start(name)
			m.wantWaiting("AddMember")
			err := a.AddMember(ctx, "typo", address(name))
			wantError(t, err, "is named")
			err = a.AddMember(ctx, name, address(name))
			must(t, err)
		}
		equal(t, "members", a.memberList(), "a b c")
		err = a.AddMember(ctx, "b", address("b"))
		must(t, err)
		err = a.AddMember(ctx, "b", address("c"))
		wantError(t, err, "already exists")
		wantError(t, c.next(a).RemoveMember(ctx, "a"), "it is the leader")

		a.stop()
		leader := c.leader()
		equal(t, "holders", leader.lock("L").HolderCount, 1)
		_, err = tryStart(t, a.dir, Config{}, actors.Config{})
		wantError(t, err, "set Config.Cluster")
		c.start("a")
		c.converge()
		must(t, leader.RemoveMember(ctx, "a"))
		must(t, leader.RemoveMember(ctx, "a")) // it is idempotent
		wantError(t, leader.RemoveMember(ctx, "z"), "no such member")
		wantError(t, leader.RemoveMember(ctx, leader.Member()), "TransferLeader")
		equal(t, "members", leader.memberList(), "b c")
	})
}

// clusterPaths are the requests that only members of the same cluster may send.
var clusterPaths = []string{"/raft", "/snapshot", "/calls", "/action", "/backup"}

// post sends an empty request to another member.
func (m *testMember) post(to *testMember, path string) error {
	response, err := m.parts.dialer.Post(m.t.Context(), to.parts.self, path, nil)
	if err != nil {
		return err
	}
	return response.Close()
}

func TestMemberOfAnotherClusterIsRejected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		leader := c.leader()
		c.addresses = map[string]string{"d": address("d")}
		d := c.startAlone("d")
		d.openSession()
		err := leader.AddMember(t.Context(), "d", address("d"))
		wantError(t, err, "belongs to cluster")
		for _, path := range clusterPaths {
			wantError(t, d.post(leader, path), "belongs to cluster")
		}
	})
}

func TestEmptyDiskDoesNotVote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		leader := c.leader()
		leader.acquire("L")
		wiped := c.next(leader)
		wiped.stop()
		must(t, os.RemoveAll(wiped.dir))
		wiped = c.start(wiped.Member())
		leader.stop()
		time.Sleep(time.Minute)
		equal(t, "one member and an empty disk form a quorum", c.next(wiped).isLeader(), false)

		c.start(leader.Member())
		wiped.wantWaiting("ReplaceMember")
		err := c.leader().AddMember(t.Context(), wiped.Member(), address(wiped.Member()))
		wantError(t, err, "already exists")
		err = c.leader().ReplaceMember(t.Context(), wiped.Member(), address(wiped.Member()))
		must(t, err)
		c.converge()
		equal(t, "holders", c.leader().lock("L").HolderCount, 1)
		equal(t, "members", c.leader().memberList(), "a b c")
	})
}

// impersonate answers every request at a member's address with an empty response in a format. An
// empty format makes it some other server.
func (c *cluster) impersonate(name, format string) {
	l, err := host{c.network, address(name)}.Listen(address(name))
	must(c.t, err)
	server := &http.Server{
		Protocols: plainHTTP2(),
		Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(peer.FormatHeader, format)
		}),
	}
	c.t.Cleanup(func() { _ = server.Close() })
	go server.Serve(l)
}

func plainHTTP2() *http.Protocols {
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	return protocols
}

// postAsStranger sends a request with only a format to a member, and returns the response's text.
func (c *cluster) postAsStranger(name, path, format string) string {
	return c.postWith(plainHTTP2(), name, path, format)
}

func (c *cluster) postWith(protocols *http.Protocols, name, path, format string) string {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		return host{c.network, "stranger"}.Dial(ctx, address)
	}
	transport := &http.Transport{Protocols: protocols, DialContext: dial}
	defer transport.CloseIdleConnections()
	req, err := http.NewRequest(http.MethodPost, "http://"+address(name)+path, nil)
	must(c.t, err)
	req.Header.Set(peer.FormatHeader, format)
	resp, err := transport.RoundTrip(req)
	must(c.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	must(c.t, err)
	return string(text)
}

func TestBootstrapExplainsMisconfiguration(t *testing.T) {
	t.Parallel()
	cases := map[string]struct {
		startPeer func(*cluster)
		want      string
	}{
		"peer down": {func(*cluster) {}, "all members must be running"},
		"different list": {func(c *cluster) {
			c.addresses["d"] = address("d")
			c.start("b")
		}, "different member list"},
		"different floor": {func(c *cluster) {
			c.floor = 1000
			c.start("b").wantWaiting(`member "a" has the token floor 0, but this member has 1000`)
		}, `member "b" has the token floor 1000, but this member has 0`},
		"not a member": {func(c *cluster) {
			c.impersonate("b", "")
		}, "a member's port"},
		"unknown format": {func(c *cluster) {
			c.impersonate("b", fmt.Sprint(unknownFormat))
		}, unknownFormatError},
		"wrong address": {func(c *cluster) {
			c.addresses = map[string]string{"b": address("d"), "c": address("b")}
			c.start("c")
		}, `is named "c", not "b"`},
		"duplicate name": {func(c *cluster) {
			c.dir = tempDir(c.t)
			c.addresses = map[string]string{"a": address("b"), "b": address("a")}
			c.start("a")
		}, `is named "a", not "b"`},
	}
	for name, test := range cases {
		runBubble(t, name, func(t *testing.T) {
			c := newStoppedCluster(t, "a", "b")
			m := c.start("a")
			test.startPeer(c)
			m.wantWaiting(test.want)
		})
	}
}

// A founder that lost its disk before storing the list would come back with another ID.
func TestFounderStartsOnceTheListIsAgreed(t *testing.T) {
	t.Parallel()
	for name, agree := range map[string]func(b, c *join.Report, stored member.Identity){
		"all have stored it": func(b, c *join.Report, stored member.Identity) {
			b.Identity = stored
			c.Identity = stored
		},
		"one has started": func(b, _ *join.Report, stored member.Identity) {
			b.Identity = stored
			b.Joined = true
		},
	} {
		runBubble(t, name, func(t *testing.T) {
			c := newStoppedCluster(t, "a", "b", "c")
			// The clocks are far apart, which matters only for the token floor auto.
			reports := [2]join.Report{{Listed: c.addresses}, {Listed: c.addresses}}
			var current atomic.Pointer[[2]join.Report]
			current.Store(new(reports))
			for i, m := range []member.Member{peerB, peerC} {
				c.reportAs(m, func() join.Report { return current.Load()[i] })
			}
			a := c.start("a")
			synctest.Wait()
			stored := a.parts.joiner.Report().Identity
			reports[0].Identity = stored
			current.Store(new(reports))
			time.Sleep(c.timeout)
			wantError(t, a.Ready(), "has not joined")
			equal(t, "cluster ID while it waits", a.ClusterID(), "")

			agree(&reports[0], &reports[1], stored)
			current.Store(new(reports))
			time.Sleep(c.timeout)
			equal(t, "cluster ID", a.ClusterID(), stored.Cluster.String())
		})
	}
}

func TestJoiningMemberWaitsToBeAdded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newStoppedCluster(t, "a")
		c.startAlone("a")
		b := start(t, tempDir(t), Config{Member: "b", Cluster: &Cluster{
			Members: map[string]string{"b": address("b")},
			Join:    true,
			network: host{c.network, address("b")},
		}})
		b.wantWaiting("AddMember")
		must(t, c.leader().AddMember(t.Context(), "b", address("b")))
		equal(t, "members", b.memberList(), "a b")
	})
}

func TestMemberWithUnknownFormatCannotJoin(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newStoppedCluster(t, "a")
		m := c.startAlone("a")
		c.impersonate("b", fmt.Sprint(unknownFormat))
		err := c.leader().AddMember(t.Context(), "b", address("b"))
		wantError(t, err, address("b")+": "+unknownFormatError)
		equal(t, "members", m.memberList(), "a")

		for _, path := range append(clusterPaths, "/report", "/invite") {
			refusal := c.postAsStranger("a", path, fmt.Sprint(unknownFormat))
			wantError(t, errors.New(refusal), `member "a" rejects "": `+unknownFormatError)
		}
		refusal := c.postAsStranger("a", "/lkactor.v1.LockService/Acquire", "")
		wantError(t, errors.New(refusal), "this port is for cluster members")
	})
}

func TestAddMemberAgainAfterDiskLoss(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		leader := c.leader()
		c.addresses["d"] = address("d")
		c.options = slowDisk(time.Second)
		d := c.start("d")
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		err := leader.AddMember(ctx, "d", address("d"))
		wantError(t, err, "not caught up")
		equal(t, "members", leader.memberList(), "a b c d?")
		d.stop()
		must(t, os.RemoveAll(d.dir))

		c.options = Config{}
		c.start("d")
		err = leader.AddMember(t.Context(), "d", address("d"))
		must(t, err)
		equal(t, "members", leader.memberList(), "a b c d")
		must(t, leader.RemoveMember(t.Context(), "d"))
		equal(t, "members", leader.memberList(), "a b c")
	})
}

func TestRemoveMemberKeepsQuorum(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		c.converge()
		leader := c.leader()
		down := c.next(leader)
		c.isolate(down, true)
		err := leader.RemoveMember(t.Context(), c.next(down).Member())
		wantError(t, err, "no quorum", ": "+down.Member())
		equal(t, "members", leader.memberList(), "a b c")
		must(t, leader.RemoveMember(t.Context(), down.Member()))
		leader.acquire("L")
	})
}

func TestLeaderChangeDuringMembershipChange(t *testing.T) {
	t.Parallel()
	for name, cutAfter := range map[string]time.Duration{"commit": 5 * time.Millisecond, "catch-up": 100 * time.Millisecond} {
		runBubble(t, name, func(t *testing.T) {
			c := newCluster(t, Config{})
			c.converge()
			leader := c.leader()
			var slow brake
			c.addresses["d"] = address("d")
			c.options = slow.options(t)
			c.start("d")
			slow.stalled.Store(true)
			time.AfterFunc(cutAfter, func() {
				c.network.isolate(address(leader.Member()), true, address("a"), address("b"), address("c"))
			})
			// The leader has confirmed its role after one round trip, and commits after the second.
			c.network.between(address(leader.Member()), []string{address("a"), address("b"), address("c")},
				func(r *route) { r.latency = 2 * time.Millisecond })
			addErr := leader.AddMember(t.Context(), "d", address("d"))
			err, _ := errors.AsType[*pb.Error](addErr)
			equal(t, "reason", err.GetReason(), pb.Reason_REASON_OUTCOME_UNKNOWN)

			slow.stalled.Store(false)
			c.isolate(leader, false)
			eventually(t, "a successful retry", func() bool {
				return c.leader().AddMember(t.Context(), "d", address("d")) == nil
			})
			equal(t, "members", c.leader().memberList(), "a b c d")
		})
	}
}

func TestStatusAndTransferWithFrozenMembers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newStoppedCluster(t, "a", "b", "c", "d", "e")
		c.startAll()
		c.converge()
		leader := c.leader()
		isLeader := func(name string) bool { return name == leader.Member() }
		followers := slices.DeleteFunc([]string{"a", "b", "c"}, isLeader)
		frozen := followers[:2]
		for _, name := range frozen {
			c.isolate(c.members[name], true)
		}

		began := time.Now()
		status, err := leader.Status(t.Context())
		must(t, err)
		equal(t, "time for the status", time.Since(began), 2*c.timeout)
		for _, m := range status.Members {
			equal(t, m.Name+" is unreachable", m.Error != "", slices.Contains(frozen, m.Name))
		}

		wantError(t, leader.TransferLeader(t.Context(), frozen[0]), "reachable")
		wantError(t, leader.TransferLeader(t.Context(), "typo"), `no member named "typo"`)
		began = time.Now()
		must(t, leader.TransferLeader(t.Context(), ""))
		equal(t, "the transfer waited for a frozen member", time.Since(began) >= c.timeout/2, false)
	})
}

func TestAdminCallsWorkOnFollowers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		c.lead("a").acquire("L")
		b := c.members["b"]
		c.addresses["d"] = address("d")
		c.start("d")
		must(t, b.AddMember(t.Context(), "d", address("d")))
		equal(t, "members", b.memberList(), "a b c d")
		must(t, b.RemoveMember(t.Context(), "c"))
		equal(t, "members", b.memberList(), "a b d")
		wantError(t, b.RemoveMember(t.Context(), "z"), "no such member")
		must(t, b.TransferLeader(t.Context(), "a"))
		must(t, b.TransferLeader(t.Context(), "d"))
		equal(t, "leader", b.Leader(), "d")

		dir := tempDir(t)
		must(t, restore(dir, b.backUp(), 1000))
		equal(t, "holders in the backup", start(t, dir, Config{}).lock("L").HolderCount, 1)
	})
}

// Followers know the winner of an election before it has committed an entry and can serve them.
func TestBackupWorksRightAfterTransfer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		a := c.lead("a")
		c.members["c"].stop()
		c.options = slowDisk(50 * time.Millisecond)
		slow := c.start("c")
		eventually(t, "the slow member", func() bool { return slow.Ready() == nil })

		must(t, a.TransferLeader(t.Context(), "c"))
		a.backUp()
	})
}

// impostor returns a dialer that uses a name with a made-up ID in the cluster of m.
func (c *cluster) impostor(name string, m *testMember) *peer.Dialer {
	return peer.NewDialer(peer.Config{
		Self:    member.Member{ID: 1, Name: name},
		Cluster: m.parts.joiner.Cluster,
		Network: host{c.network, address(name)},
		Timeout: c.timeout,
	})
}

func TestRemovedMemberIsRefusedBeforeTheLogIsReplayed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		a := c.lead("a")
		must(t, a.RemoveMember(t.Context(), "c"))
		c.members["c"].stop()
		c.members["b"].stop()

		// Replaying the removal needs a sync. The two before it open the log.
		var syncs atomic.Int64
		c.options.disk = func(write func() error) error {
			if syncs.Add(1) > 2 {
				time.Sleep(time.Second)
			}
			return write()
		}
		b := c.start("b")
		synctest.Wait()
		equal(t, "members in the replayed table", len(b.parts.node.Members().Members), 3)
		_, err := c.impostor("c", a).Post(t.Context(), b.parts.self, "/raft", nil)
		wantError(t, err, "has been removed")
	})
}

func TestMemberCanAskForItsOwnReplacement(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, slowDisk(5*time.Millisecond))
		a := c.lead("a")
		old := c.members["c"]
		c.dir = tempDir(t)
		c.addresses["c"] = address("z")
		c.start("c")
		must(t, old.ReplaceMember(t.Context(), "c", address("z")))
		equal(t, "members", a.memberList(), "a b c")
	})
}

func TestRemovedMemberIsRefused(t *testing.T) {
	t.Parallel()
	for _, informed := range []bool{true, false} {
		runBubble(t, fmt.Sprint("informed=", informed), func(t *testing.T) {
			c := newCluster(t, Config{})
			a := c.lead("a")
			removed := c.members["c"]
			c.isolate(removed, !informed)
			must(t, a.RemoveMember(t.Context(), "c"))
			c.isolate(removed, false)
			// The table of removed members is part of a snapshot.
			must(t, a.snapshot(t.Context()))
			a.stop()
			a = c.start("a")
			c.leader()
			time.Sleep(5 * time.Second)

			equal(t, "reason", removed.try(openRequest()).GetError().GetReason(), pb.Reason_REASON_NOT_LOGGED)
			wantError(t, removed.Ready())
			for _, path := range append(clusterPaths, "/report", "/invite") {
				wantError(t, removed.post(a, path), "has been removed")
			}
			wantError(t, a.AddMember(t.Context(), "c", address("c")), "new directory")

			// The name, which is all that a certificate proves, does not help under another ID.
			impostor := c.impostor("c", a)
			for _, path := range clusterPaths {
				_, err := impostor.Post(t.Context(), a.parts.self, path, nil)
				want := "not a member"
				if path == "/raft" || path == "/snapshot" {
					want = "has been removed"
				}
				wantError(t, err, want)
			}

			c.members["b"].stop()
			eventually(t, "the loss of the leader", func() bool { return a.Leader() == "" })
			for _, path := range []string{"/raft", "/snapshot"} {
				_, err := impostor.Post(t.Context(), a.parts.self, path, nil)
				wantError(t, err, "has been removed")
			}
		})
	}
}

// The last member must know after a crash that it needs no other vote.
func TestRemovalSurvivesCrash(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newStoppedCluster(t, "a", "b")
		c.startAll()
		a := c.lead("a")
		must(t, a.RemoveMember(t.Context(), "b"))
		synctest.Wait()
		loseUnwritten := copyDir(t, a.dir)
		c.stopAll()
		loseUnwritten()
		start(t, a.dir, Config{}).acquire("L")
	})
}

func TestE4_AutoFloorNeedsFoundersWhoseClocksAgree(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)))
		c := newStoppedCluster(t, "a", "b")
		c.floor = actors.AutoTokenFloor
		a := c.start("a")
		c.options.clockOffset = 2 * time.Minute
		c.start("b").wantWaiting(`the clock of member "a" says 2030-01-01T00:00`)
		a.wantWaiting(`the clock of member "b" says 2030-01-01T00:02`)

		c.members["b"].stop()
		c.options.clockOffset = 30 * time.Second
		c.start("b")
		a.acquire("L")
	})
}

func TestTypoInOwnAddressIsReportedAndNotStored(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		a := c.lead("a")
		c.members["c"].stop()
		synctest.Wait() // for the same reason as in cluster.start

		var log bytes.Buffer // the handler serializes its writes
		o := Config{Member: "c", Cluster: &Cluster{
			Members: map[string]string{"a": address("a"), "b": address("b"), "c": address("z")},
			Listen:  address("c"),
			Timeout: c.timeout,
			network: host{c.network, address("c")},
		}}
		config := actors.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}
		mistyped, err := tryStart(t, filepath.Join(c.dir, "c"), o, config)
		must(t, err)
		eventually(t, "the member", func() bool { return mistyped.Ready() == nil })
		must(t, a.TransferLeader(t.Context(), "c"))
		time.Sleep(time.Minute)
		// Replacing b with itself changes nothing, but reaches the code in which a sole voter stores
		// its own address. This leader must not do that.
		err = mistyped.ReplaceMember(t.Context(), "b", address("b"))
		// Check the address first, because a stored typo also makes the call fail.
		stored, _ := mistyped.parts.node.Members().Find(mistyped.parts.self.ID)
		equal(t, "the address of c", stored.Address, address("c"))
		must(t, err)
		a.acquire("L")
		mistyped.stop()
		equal(t, "warnings", strings.Count(log.String(), "configured="+address("z")+" in_cluster="+address("c")), 1)

		correctedLog := c.captureLog()
		c.start("c").acquire("M")
		equal(t, "warnings after the correction", strings.Count(correctedLog.String(), "in_cluster="), 0)
	})
}

func TestTypoInOwnAddressCanBeCorrectedWhileGrowing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newStoppedCluster(t, "a")
		dir := filepath.Join(c.dir, "a")
		restoreInto(t, dir)
		mistyped := start(t, dir, Config{Member: "a", Cluster: &Cluster{
			Members: map[string]string{"a": address("z")},
			Timeout: c.timeout,
			network: host{c.network, address("z")},
			Listen:  address("y"),
		}})
		mistyped.acquire("L")
		c.addresses["b"] = address("b")
		b := c.start("b")
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if mistyped.AddMember(ctx, "b", address("b")) == nil {
			t.Fatal("b was added although it cannot reach a")
		}
		mistyped.stop()

		a := c.start("a")
		a.acquire("M")
		must(t, a.AddMember(t.Context(), "b", address("b")))
		b.acquire("N")
		stored, _ := b.parts.node.Members().Find(a.parts.self.ID)
		equal(t, "the address of a", stored.Address, address("a"))
	})
}

func TestMemberMovesToAnotherAddress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		a := c.lead("a")
		c.members["b"].stop()
		c.addresses["b"] = address("z")
		b := c.start("b")
		must(t, a.ReplaceMember(t.Context(), "b", address("z")))
		must(t, a.TransferLeader(t.Context(), "b"))
		c.converge()
		equal(t, "members", b.memberList(), "a b c")
	})
}

func TestLaggingMemberFollowsALeaderThatItDoesNotKnow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		a := c.lead("a")
		c.members["c"].stop()
		c.addresses["d"] = address("d")
		c.start("d")
		must(t, a.AddMember(t.Context(), "d", address("d")))
		must(t, a.TransferLeader(t.Context(), "d"))
		lagging := c.start("c")
		lagging.acquire("L")
		c.converge()
		equal(t, "leader", lagging.Leader(), "d")
	})
}

// A web page can send HTTP/1.1 requests to a member on loopback, which has no TLS.
func TestMembersPortServesNoHTTP1(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		text := c.postWith(nil, "a", "/report", fmt.Sprint(member.Format))
		equal(t, "response", text, "this port is for cluster members\n")
	})
}

func TestLaggingMemberFollowsALeaderThatHasMoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newStoppedCluster(t, "a", "b", "c", "d", "e")
		c.startAll()
		a := c.lead("a")
		c.members["c"].stop()
		c.members["b"].stop()
		c.addresses["b"] = address("z")
		c.start("b")
		must(t, a.ReplaceMember(t.Context(), "b", address("z")))
		must(t, a.TransferLeader(t.Context(), "b"))
		lagging := c.start("c")
		c.converge()
		equal(t, "leader", lagging.Leader(), "b")
	})
}

// A connection that has used up its stream IDs looks like one that has reached its limit of
// streams.
func TestExhaustedConnectionIsClosed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newStoppedCluster(t, "a", "b")
		l, err := host{c.network, address("z")}.Listen(address("z"))
		must(t, err)
		server := &http.Server{
			Protocols: plainHTTP2(),
			HTTP2:     &http.HTTP2Config{MaxConcurrentStreams: 1},
			Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set(peer.FormatHeader, fmt.Sprint(member.Format))
				_ = http.NewResponseController(w).Flush()
				<-r.Context().Done()
			}),
		}
		defer server.Close()
		go server.Serve(l)

		conn, err := c.start("a").parts.dialer.Dial(t.Context(), member.Member{Address: address("z")})
		must(t, err)
		stream, err := conn.Post(t.Context(), "/raft", nil, nil)
		must(t, err)
		_, err = conn.Post(t.Context(), "/calls", nil, nil)
		_, refused := errors.AsType[*peer.RefusedError](err)
		equal(t, "the request is known to have had no effect", refused, true)
		_, err = io.ReadAll(stream)
		wantError(t, err)
	})
}
