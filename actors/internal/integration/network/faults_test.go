//go:build linux && integration

package network

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// The first name server is silent, so every lookup takes 5 s. All members restart in turn.
func TestSlowDNS(t *testing.T) {
	forEachTransport(t, func(t *testing.T, transport transport) {
		c := startCluster(t, transport, geography{})
		c.startJobs(allKinds)
		c.setFault(func(p packet) bool { return p.to == c.nameServers[0] })
		var restarted time.Time
		for _, m := range c.members {
			c.restart(m)
			restarted = time.Now()
			c.awaitReady(m)
		}

		// New clients have no earlier addresses to fall back on.
		h := c.members[0].jobHost
		c.startEach(allKinds, h)
		cmd := exec.Command(lkactor, "cluster", "status")
		cmd.Env = c.clientEnv()
		if status := h.start(cmd); status.wait() != nil {
			t.Errorf("cluster status: %v\n%s", status.err, &status.output)
		}
		c.awaitJobs()
		c.wantSurvival(restarted, 0)
	})
}

// Both name servers are silent, and the leader restarts one TTL before the end of the outage. It
// must rejoin the cluster without a single lookup.
func TestDNSOutage(t *testing.T) {
	const outage = 30 * time.Second
	forEachTransport(t, func(t *testing.T, transport transport) {
		c := startCluster(t, transport, geography{})
		c.startJobs(allKinds)
		leader := c.leader()
		c.setFault(func(p packet) bool { return slices.Contains(c.nameServers, p.to) })
		time.Sleep(outage - defaultTTL)
		c.restart(leader)
		restarted := time.Now()
		c.awaitReady(leader)
		c.wantSurvival(restarted, 0)
	})
}

// Jobs know one name with the addresses of all members, as with a headless Service. The follower
// with the first address fails, but still accepts connections.
func TestOneNameForAllMembers(t *testing.T) {
	t.Parallel()
	kinds := allKinds
	for name, fault := range map[string]func(*cluster, *member){
		"frozen": func(c *cluster, m *member) { check(c.t, m.cmd.Process.Signal(syscall.SIGSTOP)) },
		"cut off": func(c *cluster, m *member) {
			c.setFault(func(p packet) bool {
				return p.from.role == memberRole && p.to.role == memberRole && (p.from == m.host || p.to == m.host)
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, oneName, geography{})
			first := c.members[0]
			for c.leader() == first {
				c.restart(first)
				c.awaitReady(first)
			}
			c.startJobs(kinds)
			fault(c, first)
			failed := time.Now()
			c.startEach(kinds, first.jobHost)
			c.awaitJobs()
			c.wantSurvival(failed, 0)
		})
	}
}

// Every connection of a job goes silent, as after a firewall's restart. New connections work, but
// only to the same member.
func TestSilentConnection(t *testing.T) {
	forEachTransport(t, func(t *testing.T, transport transport) {
		c := startCluster(t, transport, geography{})
		c.startJobs(allKinds)
		working := make(map[connection]bool)
		c.setFault(func(p packet) bool {
			toOwnMember := func(m *member) bool { return p.from == m.jobHost && p.to == m.host }
			if p.syn && slices.ContainsFunc(c.members, toOwnMember) {
				working[p.connection] = true
			}
			return p.from.role == jobRole && p.to.role == memberRole && !working[p.connection]
		})
		c.wantSurvival(time.Now(), 0)
	})
}

// One user opens more connections than the leader has file descriptors, and leaves them idle. The
// leader then needs new files for its log and a snapshot.
func TestIdleConnections(t *testing.T) {
	const (
		logBytes   = 20 << 20 // more than one file of the log, and than the interval of snapshots
		valueBytes = 60_000
	)
	forEachTransport(t, func(t *testing.T, transport transport) {
		c := startCluster(t, transport, geography{})
		c.startJobs(allKinds)
		leader := c.leader()
		writer := c.newCaller(leader)
		var session struct{ SessionID string }
		check(t, writer.call("LockService/OpenSession", `{"name": "writer", "ttl": "600s"}`, &session))
		var acquired struct{ Lease struct{ Token string } }
		request := fmt.Sprintf(`{"sessionId": %q, "seq": 1, "lock": "data"}`, session.SessionID)
		check(t, writer.call("LockService/Acquire", request, &acquired))

		for range fileLimit {
			if c.newCaller(leader).call("LockService/GetLock", `{"lock": "data"}`, nil) != nil {
				break // The leader may refuse connections.
			}
		}
		flooded := time.Now()
		request = fmt.Sprintf(`{"lock": "data", "token": %q, "key": "key", "value": %q}`,
			acquired.Lease.Token, strings.Repeat("x", valueBytes))
		for range logBytes / valueBytes {
			check(t, writer.call("LockService/Write", request, nil))
		}

		c.startEach(allKinds, leader.jobHost)
		c.awaitJobs()
		c.wantSurvival(flooded, 0)
	})
}
