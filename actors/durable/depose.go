package durable

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Raft replaces a leader only if its heartbeats stop. They continue while the leader waits for its
// disk or its FSM, and while it accepts no connections. Such a leader may be unable to act, so its
// followers depose it:
//
//  1. Each follower probes the leader on a new connection to the port that it forwards calls to. It
//     has a complaint if two probes fail or the leader reports a stall (see taskMonitor).
//  2. A follower with a complaint tests itself. It wants an election only if it is doing clearly
//     better than the leader. Load or an entry that slows every member therefore causes none.
//  3. It then probes the other voters. Those that answer accept connections. If a majority of the
//     voters answers and wants an election, the follower tells them to depose the leader.
//  4. For a while, they reject the messages of the leader's term, and its pre-votes. The leader
//     loses its quorum and steps down, and another member wins the election.
//
// To Raft this is only a loss of messages, so it cannot affect safety.

// deposedTimeouts is how long a deposed leader is ignored, as a multiple of Cluster.Timeout. That
// is enough for several rounds of an election. It must end, because after another failure the
// deposed leader may be the only member whose log is complete.
const deposedTimeouts = 10

// A leadership is one member's term as the leader.
type leadership struct {
	Leader raft.ServerID `json:"leader"`
	Term   uint64        `json:"term"`
}

// A complaint says why a follower cannot get requests served by its leader.
type complaint struct {
	leadership
	since         time.Time // of the first of the consecutive complaints about this leadership
	reason        string
	wantsElection bool
}

// A deposal is a leadership whose messages this member rejects.
type deposal struct {
	complaint
	expiresAt time.Time
}

// currentLeadership returns the leadership that Raft knows of. Its Leader may be empty.
func (j *Journal) currentLeadership() leadership {
	_, id := j.raft.LeaderWithID()
	return leadership{Leader: id, Term: j.raft.CurrentTerm()}
}

// currentComplaint returns this member's complaint about its current leader, or nil.
func (j *Journal) currentComplaint() *complaint {
	c := j.complaint.Load()
	if c == nil || c.leadership != j.currentLeadership() {
		return nil
	}
	return c
}

// problem returns why this member cannot get a request served even if it has a leader, or "".
func (j *Journal) problem() string {
	if s := j.tasks.stall(); s.Task != "" {
		return "has " + s.String()
	}
	if c := j.currentComplaint(); c != nil {
		return c.reason
	}
	return ""
}

// monitorLeader checks the leader periodically while this member is a follower.
func (j *Journal) monitorLeader() {
	for j.sleep(j.options.Cluster.Timeout) {
		c := j.checkOnLeader()
		j.complaint.Store(c)
		if c != nil && c.wantsElection {
			j.seekMajority(c.leadership)
		}
	}
}

// checkOnLeader probes the leader. It returns nil if this member has no complaint.
func (j *Journal) checkOnLeader() *complaint {
	current := j.currentLeadership()
	servers := j.servers()
	i := slices.IndexFunc(servers, func(s raft.Server) bool { return s.ID == current.Leader })
	if i < 0 || current.Leader == j.id {
		return nil
	}

	c := complaint{leadership: current, since: time.Now()}
	if previous := j.currentComplaint(); previous != nil {
		c.since = previous.since
	}

	resp, err := j.probe(servers[i].Address, j.timeout(j.ctx))
	if err != nil {
		if !j.receivesHeartbeats() {
			return nil // Raft will hold an election by itself
		}
		// A single connection can fail on a healthy leader, such as during a burst of others.
		resp, err = j.probe(servers[i].Address, j.timeout(j.ctx))
	}

	failingFor := max(j.tasks.timeout, time.Since(c.since))
	switch {
	case err != nil:
		c.reason = fmt.Sprintf("cannot forward to the leader %q: %v", memberName(c.Leader), err)
	case resp.Stall.Task != "":
		c.reason = fmt.Sprintf("is waiting for the leader %q, which has %v", memberName(c.Leader), resp.Stall)
		failingFor = resp.Stall.Duration
	default:
		return nil
	}
	j.throttled.log(slog.LevelWarn, "the leader cannot serve requests", "problem", "this member "+c.reason)

	// The test below can take long, so publish a copy of the complaint first.
	provisional := c
	j.complaint.Store(&provisional)
	c.wantsElection = j.outperformsLeader(failingFor)
	return &c
}

// receivesHeartbeats waits long enough for several heartbeats, and reports whether any arrived.
func (j *Journal) receivesHeartbeats() bool {
	began := time.Now()
	if !j.sleep(j.options.Cluster.Timeout / 2) {
		return false
	}
	return j.raft.LastContact().After(began)
}

// outperformsLeader reports whether this member is at least twice as fast as a leader that has been
// failing for the given time. A proposal has four steps, so no task in the second half of that time
// may have taken an eighth of it. The longer the leader fails, the slower a successor may be.
func (j *Journal) outperformsLeader(failingFor time.Duration) bool {
	// A leader writes an entry before it sends it. If all disks are slow, only a write of its own
	// shows that to a follower.
	if err := j.store.Probe(); err != nil {
		return false
	}
	applying := j.fsm.applying.Load()
	catchingUp := applying != 0 && applying+maxAppendEntries < j.raft.CommitIndex()
	return !catchingUp && j.tasks.longestSlowTask(failingFor/2) < failingFor/8
}

// seekMajority deposes a leader if a majority of the voters wants an election.
func (j *Journal) seekMajority(l leadership) {
	voters := j.serversWhere(isVoter)
	others := slices.DeleteFunc(slices.Clone(voters), func(s raft.Server) bool {
		return s.ID == l.Leader || s.ID == j.id
	})
	if len(others) != len(voters)-2 {
		return // this member is not a voter
	}

	supporters := j.findSupporters(l, others)
	votes := len(supporters) + 1 // including this member's
	if votes <= len(voters)/2 {
		return
	}

	j.depose()
	for _, s := range supporters {
		// After a failure, the remaining supporters may still suffice. Otherwise the deposal
		// expires.
		conn, _, err := j.connect(s.Address, purposeDepose, j.timeout(j.ctx))
		if err == nil {
			_ = conn.Close()
		}
	}
}

// findSupporters returns the servers that accept connections and want to end l.
func (j *Journal) findSupporters(l leadership, servers []raft.Server) (supporters []raft.Server) {
	var mu sync.Mutex
	var probes sync.WaitGroup
	for _, s := range servers {
		probes.Go(func() {
			resp, err := j.probe(s.Address, j.timeout(j.ctx))
			if err != nil || resp.Opposes != l {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			supporters = append(supporters, s)
		})
	}
	probes.Wait()
	return supporters
}

// depose starts to ignore the leader, provided that this member wants an election.
func (j *Journal) depose() {
	c := j.currentComplaint()
	if c == nil || !c.wantsElection {
		return
	}
	j.throttled.log(slog.LevelWarn, "deposing the leader", "problem", "this member "+c.reason)
	expiresAt := time.Now().Add(deposedTimeouts * j.options.Cluster.Timeout)
	j.deposal.Store(&deposal{complaint: *c, expiresAt: expiresAt})
}

// checkNotDeposed returns an error if a Raft message must be rejected. A leadership transfer needs
// no pre-vote, so an operator can make a deposed member the leader again at once.
func (j *Journal) checkNotDeposed(message any) error {
	d := j.deposal.Load()
	if d == nil || time.Now().After(d.expiresAt) {
		return nil
	}
	var rejected bool
	switch req := message.(type) {
	case *raft.AppendEntriesRequest:
		rejected = req.Term == d.Term
	case *raft.RequestPreVoteRequest:
		rejected = raft.ServerID(req.ID) == d.Leader
	}
	if !rejected {
		return nil
	}
	return fmt.Errorf("deposed by member %q, which %s", j.Member(), d.reason)
}
