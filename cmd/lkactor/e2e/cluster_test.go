//go:build linux && integration

package e2e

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
	c := &cluster{
		shell:     newShell(t),
		peers:     make(map[string]string),
		endpoints: make([]string, len(memberNames)),
		flags:     make(map[string]string),
		running:   make(map[string]*process),
	}
	var list, hosts []string
	for i, name := range memberNames {
		c.peers[name], c.endpoints[i] = addresses(i)
		list = append(list, name+"="+c.peers[name])
		host, _, _ := strings.Cut(c.peers[name], ":")
		hosts = append(hosts, name+"="+host)
		c.flags[name] = fmt.Sprintf("--listen %s --id %s --data %[2]s --cluster $MEMBERS "+
			"--cluster-ca ca.pem --cluster-cert %[2]s.pem --cluster-key %[2]s.key", c.endpoints[i], name)
	}
	c.env = append(c.env, "LKACTOR_SERVER="+strings.Join(c.endpoints, ","), "MEMBERS="+strings.Join(list, ","))
	c.env = append(c.env, "LKACTOR_ELECTION_TIMEOUT=1s") // the machine may be busy
	c.writeCertificates(".", strings.Join(hosts, ","))

	t.Cleanup(func() {
		for name, p := range c.running {
			if t.Failed() {
				t.Logf("log of %s:\n%s", name, &p.out)
			}
		}
	})
	return c
}

// writeCertificates gives dir the ca.pem of a new CA, and NAME.pem and NAME.key for each NAME=HOST
// in a list. They serve for both ends of a connection. dir/init has the output of cluster init.
func (sh *shell) writeCertificates(dir, members string) {
	sh.t.Helper()
	sh.run("lkactor cluster init "+dir+"/init --members "+members+"; cd "+dir+"\n"+copyCertificates, 0, "")
}

const copyCertificates = `cp init/admin/cluster-ca.pem ca.pem
	for name in $(ls init | grep -vx admin); do
		cp init/$name/member.pem $name.pem
		cp init/$name/member.key $name.key
	done`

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

// startLoad runs jobs until stop is called. Each job holds a lock of its own throughout, and
// competes with three other jobs for another lock. The test fails if a job sees an error, loses a
// lease or holds a lock at the same time as another job.
func startLoad(t *testing.T, config client.Config, jobs int) (stop func()) {
	c := dial(t, config)
	ctx, cancel := context.WithCancel(context.Background())
	var workers sync.WaitGroup
	var stopping atomic.Bool
	var cycles atomic.Int64
	stop = sync.OnceFunc(func() {
		stopping.Store(true)
		timeout := time.AfterFunc(testTimeout, cancel)
		defer timeout.Stop()
		workers.Wait()
		t.Logf("%d jobs completed %d cycles", jobs, cycles.Load())
	})
	t.Cleanup(stop)

	const jobsPerLock = 4
	tokens := make([]atomic.Int64, jobs/jobsPerLock) // the latest of each contended lock
	for i := range jobs {
		busy := i / jobsPerLock
		s, err := c.NewSession(ctx, fmt.Sprint("job-", i))
		check(t, err)
		kept, err := s.Acquire(ctx, fmt.Sprint("kept-", i))
		check(t, err)
		cycle := func() error {
			l, err := s.Acquire(ctx, fmt.Sprint("busy-", busy))
			if err != nil {
				return err
			}
			token := int64(l.Token())
			before := tokens[busy].Swap(token)
			time.Sleep(time.Millisecond) // the work
			if after := tokens[busy].Load(); before >= token || after != token {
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
			releaseErr := kept.Release(ctx)
			closeErr := s.Close()
			if err := errors.Join(err, releaseErr, closeErr); err != nil {
				t.Errorf("job %d: %v", i, err)
			}
		})
	}
	return stop
}
