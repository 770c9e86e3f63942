//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
)

var memberNames = []string{"a", "b", "c"}

// A cluster is three server processes and a shell that talks to them.
type cluster struct {
	*shell
	peers     map[string]string // addresses for members, by name
	endpoints []string          // addresses for clients, in name order
	flags     map[string]string
	running   map[string]*process
}

// newCluster prepares a cluster. addresses returns the two addresses of the ith member.
func newCluster(t *testing.T, addresses func(i int) (peer, endpoint string)) *cluster {
	c := &cluster{newShell(t), map[string]string{}, make([]string, 3), map[string]string{}, map[string]*process{}}
	var list []string
	for i, name := range memberNames {
		c.peers[name], c.endpoints[i] = addresses(i)
		list = append(list, name+"="+c.peers[name])
		c.flags[name] = fmt.Sprintf("--listen %s --id %s --data %[2]s --cluster $MEMBERS "+
			"--cluster-ca ca.pem --cluster-cert %[2]s.pem --cluster-key %[2]s.key", c.endpoints[i], name)
	}
	c.env = append(c.env, "LKACTOR_SERVER="+strings.Join(c.endpoints, ","), "MEMBERS="+strings.Join(list, ","))
	c.env = append(c.env, "LKACTOR_ELECTION_TIMEOUT=1s") // the machine may be busy
	c.run("lkactor cluster certs . --cluster $MEMBERS", 0, "Wrote certificates")
	t.Cleanup(func() {
		for name, p := range c.running {
			if t.Failed() {
				t.Logf("log of %s:\n%s", name, &p.out)
			}
		}
	})
	return c
}

func onLoopback(int) (peer, endpoint string) { return freeAddress(), freeAddress() }

func (c *cluster) startMembers(program string, names ...string) {
	for _, name := range names {
		c.running[name] = c.start(program + " serve " + c.flags[name])
	}
}

// awaitHealthy waits for a leader and two voting followers.
func (c *cluster) awaitHealthy() {
	c.t.Helper()
	c.await("lkactor cluster status", `^NAME.*\n(\S+ +\S+ +(leader|follower).*\n){3}$`)
}

func (c *cluster) transferLeader(name string) {
	c.t.Helper()
	c.await("lkactor cluster transfer-leader "+name, `\n`+name+` +\S+ +leader`)
}

// startLoad runs jobs until stop is called. Each holds one lock throughout and competes with three
// others for a second. No job may see an error, lose a lease or share a lock.
func startLoad(t *testing.T, config client.Config, jobs int) (stop func()) {
	c := dial(t, config)
	ctx, cancel := context.WithCancel(context.Background())
	var workers sync.WaitGroup
	var stopping atomic.Bool
	var cycles atomic.Int64
	stop = sync.OnceFunc(func() {
		stopping.Store(true)
		defer time.AfterFunc(testTimeout, cancel).Stop()
		workers.Wait()
		t.Logf("%d jobs completed %d cycles", jobs, cycles.Load())
	})
	t.Cleanup(stop)
	tokens := make([]atomic.Int64, jobs/4)
	for i := range jobs {
		s, err := c.NewSession(ctx, fmt.Sprint("job-", i))
		check(t, err)
		kept, err := s.Acquire(ctx, fmt.Sprint("kept-", i))
		check(t, err)
		cycle := func() error {
			l, err := s.Acquire(ctx, fmt.Sprint("busy-", i/4))
			if err != nil {
				return err
			}
			token := int64(l.Token())
			before := tokens[i/4].Swap(token)
			time.Sleep(time.Millisecond) // the work
			if after := tokens[i/4].Load(); before >= token || after != token {
				return fmt.Errorf("saw tokens %d and %d while holding %d", before, after, token)
			}
			cycles.Add(1)
			return l.Release(ctx)
		}
		workers.Go(func() {
			err := cycle()
			for err == nil && !stopping.Load() {
				err = cycle()
			}
			if err := errors.Join(err, kept.Release(ctx), s.Close()); err != nil {
				t.Errorf("job %d: %v", i, err)
			}
		})
	}
	return stop
}

// Members are upgraded and replaced one at a time under load, and then a backup is restored.
func TestClusterMaintenance(t *testing.T) {
	c, next := newCluster(t, onLoopback), buildNext(t)
	c.startMembers("lkactor", memberNames...)
	c.awaitHealthy()
	stop := startLoad(t, client.Config{Endpoints: c.endpoints}, 64)
	defer stop()
	for _, name := range memberNames {
		c.run("lkactor run --lock retired -- true", 0, "") // the new rule is off until all support it
		c.running[name].stop()
		c.startMembers(next, name)
		c.awaitHealthy()
	}
	c.await("lkactor run --lock retired -- true || echo exit $?", "exit 64")

	c.running["c"].stop()
	c.startMembers("lkactor", "c")
	if c.running["c"].wait() == 0 {
		t.Error("a downgraded member exited cleanly")
	}
	c.running["c"].await("upgrade lkactor")
	c.startMembers(next, "c")
	c.awaitHealthy()

	c.transferLeader("b")
	c.running["c"].kill()
	c.run("lkactor cluster status", 0, `\nc +\S+ +unreachable`)
	c.run("rm -r c", 0, "")
	c.startMembers(next, "c")
	c.await("lkactor cluster replace c "+c.peers["c"], `\nc +\S+ +follower`)
	c.awaitHealthy()
	c.run("lkactor why kept-1", 0, "kept-1 is held by job-1 ")
	stop()

	c.run("lkactor run --lock last -- true", 0, "")
	c.await("lkactor backup file", "bytes")
	c.run(next+" restore file --data restored", 64, "--token-floor is required")
	c.run(next+" restore file --token-floor 1 --cluster $MEMBERS", 64, "creates a single member")
	c.run(next+" restore file --data restored --token-floor 1000", 0, "above 1000")
	address := c.start(next + " serve --listen 127.0.0.1:0 --data restored").await(`serves locks on (\S+) `)
	for _, lock := range []string{"last", "new"} {
		c.run("lkactor run --server "+address+" --lock "+lock+" -- printenv LKACTOR_TOKEN", 0, "^1001\n")
	}
}
