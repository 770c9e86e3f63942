package durable

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A brake delays the syncs of one member.
type brake struct {
	stalled atomic.Bool // syncs block while it is set
	delay   atomic.Int64
}

func (b *brake) slow(delay time.Duration) { b.delay.Store(int64(delay)) }

func (b *brake) options(t *testing.T) Config {
	return Config{disk: func(write func() error) error {
		for b.stalled.Load() && t.Context().Err() == nil {
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(time.Duration(b.delay.Load()))
		return write()
	}}
}

// newBrakedCluster returns a cluster with the default timeout, and a brake for each member.
func newBrakedCluster(t *testing.T, names ...string) (*cluster, map[*testMember]*brake) {
	c := newStoppedCluster(t, names...)
	c.timeout = DefaultTimeout
	brakes := make(map[*testMember]*brake)
	for _, name := range names {
		b := new(brake)
		c.options = b.options(t)
		brakes[c.start(name)] = b
	}
	c.converge()
	time.Sleep(time.Second) // lets the leader raise the cluster version
	return c, brakes
}

// hang blocks the member's sequencer until the result is called or the test ends.
func (m *testMember) hang() (resume func()) {
	ctx, resume := context.WithCancel(m.t.Context())
	// The sequencer itself rejects the empty request, on a follower too.
	call := &sequencer.Call{Request: new(pb.Request), Reply: func(*pb.Response) { <-ctx.Done() }}
	must(m.t, m.parts.replica.Accept(ctx, []*sequencer.Call{call}))
	return resume
}

// stalls lists the ways in which a member can stall, by the words with which it reports them. Each
// returns how to end the stall.
var stalls = map[string]func(*testMember, *brake) (resume func()){
	"writing to the log": func(_ *testMember, b *brake) func() {
		b.stalled.Store(true)
		return func() { b.stalled.Store(false) }
	},
	"waiting for the sequencer": func(m *testMember, _ *brake) func() { return m.hang() },
}

// latestLeader returns the leader of the highest term, or nil. Unlike leader, it sends no request.
func (c *cluster) latestLeader() (leader *testMember) {
	for _, m := range c.members {
		if m.Leader() == m.Member() && (leader == nil || m.term() > leader.term()) {
			leader = m
		}
	}
	return leader
}

// wantNoElection runs f, and checks that the leader and its term are the same afterwards.
func (c *cluster) wantNoElection(f func(leader *testMember)) {
	c.t.Helper()
	leader := c.leader()
	term := leader.term()
	f(leader)
	equal(c.t, "leader", leader.Leader(), leader.Member())
	equal(c.t, "term", leader.term(), term)
}

// maxFailover leaves a job with the default TTL enough time to renew its lease.
const maxFailover = 6 * time.Second

// awaitSuccessor checks that a member other than old serves requests after maxFailover.
func (c *cluster) awaitSuccessor(old *testMember) *testMember {
	c.t.Helper()
	time.Sleep(maxFailover)
	next := c.latestLeader()
	if next == nil || next == old {
		c.t.Fatalf("member %s has no successor after %v", old.Member(), maxFailover)
	}
	must(c.t, next.Ready())
	next.openSession()
	return next
}

// statusOf returns what m's status reports for another member.
func (m *testMember) statusOf(other *testMember) *pb.Member {
	status, err := m.Status(m.t.Context())
	must(m.t, err)
	for _, s := range status.Members {
		if s.Name == other.Member() {
			return s
		}
	}
	return nil
}

func (m *testMember) problemOf(other *testMember) error {
	return errors.New(m.statusOf(other).GetProblem())
}

// tryInBackground sends a request once, and returns a channel for the response.
func (m *testMember) tryInBackground() <-chan *pb.Response {
	response := make(chan *pb.Response, 1)
	go func() { response <- m.try(openRequest()) }()
	return response
}

func TestStalledLeaderIsReplaced(t *testing.T) {
	t.Parallel()
	for activity, stall := range stalls {
		runBubble(t, activity, func(t *testing.T) {
			c, brakes := newBrakedCluster(t, "a", "b", "c")
			// Each member stalls as soon as the previous one has recovered.
			for range 4 {
				old := c.leader()
				resume := stall(old, brakes[old])
				own := old.tryInBackground()
				forwarded := c.next(old).tryInBackground()

				next := c.awaitSuccessor(old)
				equal(t, "responses to a forwarded call", len(forwarded), 1)
				if activity == "writing to the log" {
					equal(t, "responses to the leader's own call", len(own), 1)
				}
				equal(t, "error of a later call", old.try(openRequest()).GetError(), nil)
				wantError(t, old.Ready(), "stalled", activity)
				wantError(t, next.problemOf(old), "stalled", activity)
				wantError(t, next.TransferLeader(t.Context(), old.Member()), "not a reachable voter")

				resume()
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
		term := fast.term()
		brakes[slow].slow(300 * time.Millisecond)
		brakes[old].stalled.Store(true)
		old.tryInBackground()
		time.Sleep(maxFailover)
		if fast.term() == term {
			t.Fatalf("no election has begun after %v", maxFailover)
		}
		// A slow vote is often split, and Raft's random timeouts decide how many rounds follow.
		time.Sleep(time.Minute)
		c.awaitSuccessor(old)
	})
}

// An abandoned proposal may still be applied, so nothing may follow it in its term.
func TestAbandonedProposalEndsItsTerm(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, brakes := newBrakedCluster(t, "a", "b", "c")
		old := c.leader()
		term := old.term()
		brakes[old].stalled.Store(true)
		err := old.appendCommand(term, &pb.Command{Kind: &pb.Command_TokenFloor{TokenFloor: 100}})
		wantError(t, err)
		equal(t, "the abandoned proposal is reported as not logged", errors.Is(err, sequencer.ErrNotLogged), false)
		err = old.appendCommand(term, &pb.Command{Kind: &pb.Command_TokenFloor{TokenFloor: 200}})
		equal(t, "the next proposal is not logged", errors.Is(err, sequencer.ErrNotLogged), true)
		brakes[old].stalled.Store(false)
		c.converge()
		equal(t, "token", c.leader().acquire("L").Lease.Token, 101)
	})
}

// firewall closes the connections that match selects, and drops its dials.
func (c *cluster) firewall(match func(from, to string) bool) {
	c.network.dropDials(match)
	c.network.reset(match)
}

func TestLeaderWithoutIngressStepsDown(t *testing.T) {
	t.Parallel()
	for _, names := range []string{"abc", "abcde"} {
		runBubble(t, names, func(t *testing.T) {
			c, _ := newBrakedCluster(t, strings.Split(names, "")...)
			old := c.leader()
			c.firewall(func(_, to string) bool { return to == address(old.Member()) })
			c.awaitSuccessor(old)
			c.wantNoElection(func(*testMember) { time.Sleep(time.Minute) })
			c.network.dropDials(nil)
			eventually(t, "readiness", old.isReady)
			must(t, old.TransferLeader(t.Context(), old.Member()))
		})
	}
}

func TestBrokenConnectionsCauseNoElection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := newBrakedCluster(t, "a", "b", "c")
		c.wantNoElection(func(leader *testMember) {
			for range 10 {
				c.network.crash(address(leader.Member()))
				time.Sleep(3 * time.Second)
			}
		})
	})
}

func TestMinorityThatCannotForwardCausesNoElection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := newBrakedCluster(t, "a", "b", "c")
		c.wantNoElection(func(leader *testMember) {
			follower := c.next(leader)
			c.firewall(func(from, to string) bool {
				return from == address(follower.Member()) && to == address(leader.Member())
			})
			time.Sleep(time.Minute)
			wantError(t, follower.Ready(), "cannot forward calls to the leader")
			wantError(t, leader.problemOf(follower), "cannot forward calls to the leader")
			equal(t, "reason", follower.try(openRequest()).GetError().GetReason(), pb.Reason_REASON_NOT_LOGGED)
			must(t, leader.Ready())
			must(t, c.next(follower).Ready())

			c.network.dropDials(nil)
			eventually(t, "readiness", follower.isReady)
		})
	})
}

// The links keep working, so only the status can warn before a member restarts.
func TestStatusNoticesAFirewallForNewConnections(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := newBrakedCluster(t, "a", "b", "c")
		c.wantNoElection(func(leader *testMember) {
			c.network.dropDials(func(_, _ string) bool { return true })
			time.Sleep(time.Minute)
			follower := c.next(leader)
			follower.openSession()
			wantError(t, errors.New(follower.statusOf(leader).Error), "connecting to")
		})
	})
}

func TestSlowSyncsOnEveryMemberCauseNoElection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, brakes := newBrakedCluster(t, "a", "b", "c")
		c.wantNoElection(func(leader *testMember) {
			for _, b := range brakes {
				b.slow(600 * time.Millisecond)
			}
			brakes[leader].slow(750 * time.Millisecond) // a leader has more to do
			for range 40 {
				leader.openSession()
			}
		})
	})
}

// The leader and its followers sync at the same time, and nothing else waits for a disk.
func TestEntryWaitsForOneSync(t *testing.T) {
	t.Parallel()
	const delay = 10 * time.Millisecond
	for _, names := range []string{"a", "abc"} {
		runBubble(t, names, func(t *testing.T) {
			m := start(t, tempDir(t), slowDisk(delay))
			if len(names) > 1 {
				m = newCluster(t, slowDisk(delay)).leader()
			}
			time.Sleep(5 * time.Second)
			began := time.Now()
			for range 10 {
				m.openSession()
			}
			equal(t, "time for ten requests", time.Since(began), 10*delay)
		})
	}
}

func TestFollowerOfStalledLeaderIsNotReady(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := newBrakedCluster(t, "a", "b", "c")
		leader := c.leader()
		follower := c.next(leader)
		c.next(follower).stop() // one follower cannot elect a successor
		resume := leader.hang()
		time.Sleep(time.Minute)
		wantError(t, follower.Ready(), "has no leader")
		wantError(t, follower.problemOf(leader), "stalled")
		resume()
		eventually(t, "readiness", follower.isReady)
	})
}

func TestStalledFollowerKeepsFewConnections(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, brakes := newBrakedCluster(t, "a", "b", "c")
		leader := c.leader()
		brakes[c.next(leader)].stalled.Store(true)
		leader.openSession()
		time.Sleep(2 * time.Minute)
		// Each member has a link to the two others, and each link has two ends.
		c.network.change(func() { equal(t, "open ends of connections", len(c.network.conns), 3*2*2) })
	})
}

func TestSingleServerNeverStepsDown(t *testing.T) {
	t.Parallel()
	starts := map[string]func(*testing.T) (*testMember, *brake){
		"standalone": func(t *testing.T) (*testMember, *brake) {
			b := new(brake)
			return start(t, tempDir(t), b.options(t)), b
		},
		"last member of a cluster": func(t *testing.T) (*testMember, *brake) {
			c, brakes := newBrakedCluster(t, "a", "b")
			m := c.lead("a")
			must(t, m.RemoveMember(t.Context(), "b"))
			return m, brakes[m]
		},
	}
	for name, startServer := range starts {
		runBubble(t, name, func(t *testing.T) {
			m, b := startServer(t)
			m.openSession()
			term := m.term()
			b.stalled.Store(true)
			response := m.tryInBackground()
			time.Sleep(time.Minute)
			wantError(t, m.Ready(), "stalled", "writing to the log")
			b.stalled.Store(false)
			equal(t, "error", (<-response).GetError(), nil)

			resume := m.hang()
			response = m.tryInBackground()
			time.Sleep(time.Minute)
			resume()
			equal(t, "error", (<-response).GetError(), nil)
			equal(t, "term", m.term(), term)
			eventually(t, "readiness", m.isReady)
		})
	}
}

// Jobs run on every member, and none waits long while leadership moves, by request or by a stop.
func TestJobsBarelyNoticeATransfer(t *testing.T) {
	t.Parallel()
	const maxPause = 500 * time.Millisecond
	for _, names := range []string{"abc", "abcde"} {
		runBubble(t, names, func(t *testing.T) {
			c, brakes := newBrakedCluster(t, strings.Split(names, "")...)
			for m, b := range brakes {
				b.slow(5 * time.Millisecond)
				c.network.between(address(m.Member()), c.allAddresses(), func(r *route) { r.latency = time.Millisecond })
			}
			var done atomic.Bool
			var jobs sync.WaitGroup
			for name, m := range c.members {
				jobs.Go(func() {
					cl := m.engine.Client()
					defer cl.Close()
					for !done.Load() {
						began := time.Now()
						// A write is not repeated after an unknown outcome, so there must be none.
						err := cl.WithLock(t.Context(), name, func(ctx context.Context, l *client.Lease) error {
							return cl.Write(ctx, name, "key", "value", l.Token())
						})
						if m.parts.node.Stopped() {
							return
						}
						if took := time.Since(began); err != nil || took > maxPause {
							t.Errorf("a job on member %s took %v, with the error %v", name, took, err)
						}
					}
				})
			}
			for i := range sized(6, 60) {
				time.Sleep(101 * time.Millisecond)
				target := names[i%len(names):][:1]
				must(t, c.members["a"].TransferLeader(t.Context(), target))
			}
			time.Sleep(101 * time.Millisecond)
			c.latestLeader().stop()
			time.Sleep(3 * time.Second)
			done.Store(true)
			jobs.Wait()
		})
	}
}

func TestLeadershipCanBeMovedFromBehindAFirewall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		c.lead("a")
		c.network.dropDials(func(_, to string) bool { return to == address("a") })
		must(t, c.members["b"].TransferLeader(t.Context(), "c"))
		equal(t, "leader", c.leader().Member(), "c")
	})
}
