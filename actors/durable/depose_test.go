package durable

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A brake delays the tasks of one member.
type brake struct {
	stalled atomic.Value // the task that blocks for as long as it is stored here
	slowed  atomic.Value // the task that takes delay
	delay   atomic.Int64
}

func (b *brake) stall(t task) { b.stalled.Store(t) }
func (b *brake) release()     { b.stalled.Store(task("")) }

func (b *brake) slow(t task, delay time.Duration) {
	b.delay.Store(int64(delay))
	b.slowed.Store(t)
}

func (b *brake) options(t *testing.T) Options {
	return Options{History: true, beforeTask: func(current task) {
		for b.stalled.Load() == current && t.Context().Err() == nil {
			time.Sleep(10 * time.Millisecond)
		}
		if b.slowed.Load() == current && t.Context().Err() == nil {
			time.Sleep(time.Duration(b.delay.Load()))
		}
	}}
}

// newBrakedCluster returns a cluster with the default timeouts, and a brake for each member.
func newBrakedCluster(t *testing.T, names ...string) (*cluster, map[*member]*brake) {
	c := newStoppedCluster(t, names...)
	c.timeout = DefaultTimeout
	brakes := make(map[*member]*brake)
	for _, name := range names {
		b := new(brake)
		c.options = b.options(t)
		brakes[c.start(name)] = b
	}
	c.converge()
	time.Sleep(time.Second) // lets the leader raise the cluster version
	return c, brakes
}

// raftLeader returns the leader of the highest term, or nil. Unlike leader, it sends no request.
func (c *cluster) raftLeader() (leader *member) {
	for _, m := range c.members {
		if m.raft.State() != raft.Leader {
			continue
		}
		if leader == nil || m.raft.CurrentTerm() > leader.raft.CurrentTerm() {
			leader = m
		}
	}
	return leader
}

// wantNoElection runs f, and checks that the leader and its term are the same afterwards.
func (c *cluster) wantNoElection(f func(leader *member)) {
	c.t.Helper()
	leader := c.leader()
	term := leader.raft.CurrentTerm()
	f(leader)
	equal(c.t, "state", leader.raft.State(), raft.Leader)
	equal(c.t, "term", leader.raft.CurrentTerm(), term)
}

// maxFailover leaves a job with the default TTL enough time to renew its lease.
const maxFailover = 6 * time.Second

// awaitSuccessor checks that a member other than old serves requests after maxFailover.
func (c *cluster) awaitSuccessor(old *member) *member {
	c.t.Helper()
	time.Sleep(maxFailover)
	next := c.raftLeader()
	if next == nil || next == old {
		c.t.Fatalf("member %s has no successor after %v", old.Member(), maxFailover)
	}
	must(c.t, next.Ready())
	next.openSession()
	return next
}

// problemOf returns the problem that m's status reports for another member.
func (m *member) problemOf(other *member) error {
	status, err := m.Status(m.ctx)
	must(m.t, err)
	for _, s := range status.Members {
		if s.Name == other.Member() && s.Problem != "" {
			return errors.New(s.Problem)
		}
	}
	return nil
}

func TestStalledLeaderStepsDown(t *testing.T) {
	t.Parallel()
	for _, stalled := range []task{taskWrite, taskApply} {
		runBubble(t, string(stalled), func(t *testing.T) {
			c, brakes := newBrakedCluster(t, "a", "b", "c")
			// Each member stalls as soon as the previous one has recovered.
			for range 4 {
				old := c.leader()
				brakes[old].stall(stalled)
				response := make(chan *pb.Response, 1)
				go func() { response <- old.try(openRequest()) }()

				next := c.awaitSuccessor(old)
				equal(t, "responses", len(response), 1)
				equal(t, "later call", old.try(openRequest()).GetError().GetReason(), pb.Reason_REASON_NOT_LOGGED)
				wantError(t, old.Ready(), "stalled", string(stalled))
				wantError(t, next.problemOf(old), "stalled", string(stalled))
				wantError(t, next.TransferLeader(t.Context(), old.Member()), "not a reachable voter")

				brakes[old].release()
				c.converge()
				eventually(t, "readiness", old.isReady)
			}
			for _, m := range c.members {
				m.stop()
				must(t, verify(m.dir))
			}
		})
	}
}

func TestSlowFollowersReplaceAStalledLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, brakes := newBrakedCluster(t, "a", "b", "c")
		old := c.leader()
		slow := c.next(old)
		fast := c.next(slow)
		term := fast.raft.CurrentTerm()
		brakes[slow].slow(taskWrite, 300*time.Millisecond)
		brakes[old].stall(taskWrite)
		go old.try(openRequest())
		time.Sleep(maxFailover)
		if fast.raft.CurrentTerm() == term {
			t.Fatalf("no election has begun after %v", maxFailover)
		}
		// A slow vote is often split, and Raft's random timeouts decide how many rounds follow.
		time.Sleep(time.Minute)
		c.awaitSuccessor(old)
	})
}

func TestOneFailedProbeCausesNoElection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := newBrakedCluster(t, "a", "b", "c")
		c.wantNoElection(func(leader *member) {
			var failed sync.Map
			c.network.dropDials(func(from, to string) bool {
				if to != address(leader.Member()) {
					return false
				}
				_, again := failed.LoadOrStore(from, true)
				return !again
			})
			time.Sleep(time.Minute)
		})
	})
}

func TestLeaderWithStalledSequencerIsReplaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := newBrakedCluster(t, "a", "b", "c")
		old := c.leader()
		call := &sequencer.Call{
			Request: request(openRequest()),
			Reply:   func(*pb.Response) { <-t.Context().Done() },
		}
		must(t, old.engine.Send(t.Context(), call))
		next := c.awaitSuccessor(old)
		wantError(t, next.problemOf(old), string(taskApply))
	})
}

// An abandoned proposal may still be applied, so nothing may follow it in its term.
func TestAbandonedProposalEndsItsTerm(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, brakes := newBrakedCluster(t, "a", "b", "c")
		old := c.leader()
		term := old.raft.CurrentTerm()
		brakes[old].stall(taskApply)
		err := old.appendCommand(term, &pb.Command{Kind: &pb.Command_TokenFloor{TokenFloor: 100}})
		wantError(t, err)
		equal(t, "the abandoned proposal is reported as not logged", errors.Is(err, sequencer.ErrNotLogged), false)
		err = old.appendCommand(term, &pb.Command{Kind: &pb.Command_TokenFloor{TokenFloor: 200}})
		equal(t, "the next proposal is not logged", errors.Is(err, sequencer.ErrNotLogged), true)
		brakes[old].release()
		c.converge()
		equal(t, "token", c.leader().acquire("L").Lease.Token, 101)
	})
}

func TestLeaderWithoutIngressStepsDown(t *testing.T) {
	t.Parallel()
	for _, names := range []string{"abc", "abcde"} {
		runBubble(t, names, func(t *testing.T) {
			c, _ := newBrakedCluster(t, strings.Split(names, "")...)
			old := c.leader()
			c.network.dropDials(func(_, to string) bool { return to == address(old.Member()) })
			c.awaitSuccessor(old)
			c.wantNoElection(func(*member) { time.Sleep(time.Minute) })
			c.network.dropDials(nil)
			eventually(t, "readiness", old.isReady)
		})
	}
}

func TestLeaderThatAcceptsNoCallsStepsDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := newBrakedCluster(t, "a", "b", "c")
		forward := func(to *member) {
			_, err := c.next(to).Dial(t.Context(), to.Member())
			must(t, err)
		}
		old := c.leader()
		forward(old)
		next := c.awaitSuccessor(old)
		wantError(t, next.problemOf(old), string(taskAccept))

		// No member accepts calls, so another election would not help.
		c.wantNoElection(func(*member) {
			forward(next)
			time.Sleep(time.Minute)
		})
	})
}

func TestDeposedLeaderDoesNotWinAgainAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := newBrakedCluster(t, "a", "b", "c")
		old := c.leader()
		// With a much shorter timeout, the deposed leader is always the first candidate.
		config := old.raft.ReloadableConfig()
		for _, m := range c.members {
			slow := config
			slow.HeartbeatTimeout *= 3
			slow.ElectionTimeout *= 3
			if m != old {
				must(t, m.raft.ReloadConfig(slow))
			}
		}
		c.network.dropDials(func(_, to string) bool { return to == address(old.Member()) })
		eventually(t, "the leader to step down", func() bool { return c.raftLeader() != old })
		c.network.dropDials(nil)
		next := c.leader()
		equal(t, "the deposed leader has won", next == old, false)

		// An operator can still choose it.
		eventually(t, "readiness", old.isReady)
		must(t, next.TransferLeader(t.Context(), old.Member()))
		equal(t, "leader", c.leader().Member(), old.Member())
	})
}

func TestMinorityThatCannotForwardCausesNoElection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := newBrakedCluster(t, "a", "b", "c")
		c.wantNoElection(func(leader *member) {
			follower := c.next(leader)
			c.network.dropDials(func(from, to string) bool {
				return from == address(follower.Member()) && to == address(leader.Member())
			})
			time.Sleep(time.Minute)
			wantError(t, follower.Ready(), "cannot forward to the leader")
			wantError(t, leader.problemOf(follower), "cannot forward to the leader")
			must(t, leader.Ready())
			must(t, c.next(follower).Ready())

			c.network.dropDials(nil)
			eventually(t, "readiness", follower.isReady)
		})
	})
}

func TestForwardingBrokenEverywhereCausesNoElection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := newBrakedCluster(t, "a", "b", "c")
		c.wantNoElection(func(leader *member) {
			c.network.dropDials(func(_, _ string) bool { return true })
			time.Sleep(time.Minute)
			leader.openSession()
			wantError(t, c.next(leader).Ready(), "cannot forward to the leader")
		})
	})
}

func TestSlownessOnEveryMemberCausesNoElection(t *testing.T) {
	t.Parallel()
	for _, slowed := range []task{taskWrite, taskApply} {
		for _, delay := range []time.Duration{600 * time.Millisecond, 4 * time.Second} {
			runBubble(t, fmt.Sprint(slowed, " ", delay), func(t *testing.T) {
				c, brakes := newBrakedCluster(t, "a", "b", "c")
				c.wantNoElection(func(leader *member) {
					for _, b := range brakes {
						b.slow(slowed, delay)
					}
					brakes[leader].slow(slowed, delay*5/4) // a leader has more to do
					for range 3 {
						leader.openSession()
						time.Sleep(5 * delay)
					}
				})
			})
		}
	}
}

// Every step of a proposal is slow, so that together they exceed the timeout.
func TestBusyClusterCausesNoElection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var busy atomic.Bool
		c := newCluster(t, Options{beforeTask: func(current task) {
			if busy.Load() && current != taskPropose {
				time.Sleep(writeTimeout / 2)
			}
		}})
		c.converge()
		c.wantNoElection(func(leader *member) {
			busy.Store(true)
			defer busy.Store(false)
			for range 40 {
				leader.openSession()
			}
		})
	})
}

func TestFollowerOfStalledLeaderIsNotReady(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, brakes := newBrakedCluster(t, "a", "b", "c")
		c.wantNoElection(func(leader *member) {
			follower := c.next(leader)
			c.next(follower).stop() // one follower cannot elect a successor
			brakes[leader].stall(taskApply)
			go leader.try(openRequest())
			time.Sleep(time.Minute)
			wantError(t, follower.Ready(), "waiting for the leader", string(taskApply))
			brakes[leader].release()
			eventually(t, "readiness", follower.isReady)
		})
	})
}

func TestStalledFollowerKeepsFewConnections(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, brakes := newBrakedCluster(t, "a", "b", "c")
		leader := c.leader()
		brakes[c.next(leader)].stall(taskWrite)
		leader.openSession()
		time.Sleep(2 * time.Minute)
		c.network.change(func() {
			if n := len(c.network.conns); n > 40 {
				t.Errorf("%d ends of connections are open", n)
			}
		})
	})
}

func TestSingleServerNeverStepsDown(t *testing.T) {
	t.Parallel()
	starts := map[string]func(*testing.T) (*member, *brake){
		"standalone": func(t *testing.T) (*member, *brake) {
			b := new(brake)
			return start(t, tempDir(t), b.options(t)), b
		},
		"last member of a cluster": func(t *testing.T) (*member, *brake) {
			c, brakes := newBrakedCluster(t, "a", "b")
			m := c.leader()
			for name := range c.members {
				if name != m.Member() {
					must(t, m.RemoveMember(t.Context(), name))
				}
			}
			return m, brakes[m]
		},
	}
	for name, startServer := range starts {
		for _, stalled := range []task{taskWrite, taskApply} {
			runBubble(t, fmt.Sprint(name, " ", stalled), func(t *testing.T) {
				m, b := startServer(t)
				m.openSession()
				term := m.raft.CurrentTerm()
				b.stall(stalled)
				response := make(chan *pb.Response, 1)
				go func() { response <- m.try(openRequest()) }()
				time.Sleep(time.Minute)
				wantError(t, m.Ready(), string(stalled))
				b.release()
				equal(t, "error", (<-response).GetError(), nil)
				equal(t, "term", m.raft.CurrentTerm(), term)
				eventually(t, "readiness", m.isReady)
			})
		}
	}
}
