package durable

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// memberList returns the names in the member's configuration. Non-voters get a question mark.
func (m *member) memberList() string {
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
func (m *member) wantWaiting(reason string) {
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
		a := start(t, filepath.Join(c.dir, "a"), Options{})
		a.acquire("L")
		err := a.AddMember(ctx, "b", address("b"))
		wantError(t, err, "single server")
		a.stop()

		a = c.start("a")
		for _, name := range []string{"b", "c"} {
			c.addresses[name] = address(name)
			m := c.start(name)
			m.wantWaiting("AddMember")
			equal(t, "leader", m.try(openRequest()).GetError().GetLeader(), "a")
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
		wantError(t, c.next(a).RemoveMember(ctx, "c"), "not the leader")

		a.stop()
		leader := c.leader()
		equal(t, "holders", leader.lock("L").HolderCount, 1)
		_, err = tryStart(t, a.dir, Options{}, actors.Config{})
		wantError(t, err, "set Options.Cluster")
		c.start("a")
		c.converge()
		must(t, leader.RemoveMember(ctx, "a"))
		wantError(t, leader.RemoveMember(ctx, "a"), "no such member")
		wantError(t, leader.RemoveMember(ctx, leader.Member()), "TransferLeader")
		equal(t, "members", leader.memberList(), "b c")
	})
}

func TestMemberOfAnotherClusterIsRejected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Options{})
		leader := c.leader()
		c.addresses = map[string]string{"d": address("d")}
		d := c.startAlone("d")
		err := leader.AddMember(t.Context(), "d", address("d"))
		wantError(t, err, "belongs to cluster")
		_, _, err = d.connect(leader.localAddress(), purposeRaft, time.Second)
		wantError(t, err, "belongs to cluster")
	})
}

func TestEmptyDiskDoesNotVote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Options{})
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

// impersonate answers every handshake at a member's address with one line.
func (c *cluster) impersonate(name, line string) {
	l, err := node{c.network, address(name)}.Listen(address(name))
	must(c.t, err)
	c.t.Cleanup(func() { _ = l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			_ = readJSONLine(conn, new(any))
			fmt.Fprintln(conn, line)
			_ = conn.Close()
		}
	}()
}

const unknownFormatResponse = `{"lkactor_members":7,"member":{"lkactor_member":7,"name":"b","id":"b/01"}}`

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
			c.impersonate("b", "HTTP/1.1 400 Bad Request")
		}, "a member's port"},
		"unknown format": {func(c *cluster) {
			c.impersonate("b", unknownFormatResponse)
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

func TestMemberWithUnknownFormatCannotJoin(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newStoppedCluster(t, "a")
		m := c.startAlone("a")
		c.impersonate("b", unknownFormatResponse)
		err := c.leader().AddMember(t.Context(), "b", address("b"))
		wantError(t, err, address("b")+": "+unknownFormatError)
		equal(t, "members", m.memberList(), "a")

		for _, p := range []purpose{purposeRaft, purposeCalls, purposeStatus, purposeJoin} {
			conn, err := node{c.network, address("b")}.Dial(address("a"), time.Second)
			must(t, err)
			from := memberIdentity{Name: "b", Cluster: m.identity().Cluster}
			_, err = handshake(conn, &handshakeRequest{Format: unknownFormat, From: from, Purpose: p})
			wantError(t, err, `member "a" rejects "b": `+unknownFormatError)
		}
	})
}

func TestAddMemberAgainAfterDiskLoss(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Options{})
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

		c.options = Options{}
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
		c := newCluster(t, Options{})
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
	for name, cutAfter := range map[string]time.Duration{"commit": 0, "catch-up": 100 * time.Millisecond} {
		runBubble(t, name, func(t *testing.T) {
			c := newCluster(t, Options{})
			c.converge()
			leader := c.leader()
			var stalled atomic.Bool
			stalled.Store(true)
			c.addresses["d"] = address("d")
			c.options = stallingDisk(t, &stalled)
			c.start("d")
			time.AfterFunc(cutAfter, func() {
				c.network.isolate(address(leader.Member()), true, address("a"), address("b"), address("c"))
			})
			time.Sleep(time.Nanosecond) // lets a cut with no delay happen first
			addErr := leader.AddMember(t.Context(), "d", address("d"))
			err, _ := errors.AsType[*pb.Error](addErr)
			equal(t, "reason", err.GetReason(), pb.Reason_REASON_OUTCOME_UNKNOWN)

			stalled.Store(false)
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
