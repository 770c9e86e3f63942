//go:build linux && integration

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A cluster keeps the deadlock rule of version 1 until its last member is upgraded (N11). The test
// needs a network of its own, because the members' addresses are in their data directories.
func TestUpgradeFromClusterVersion1(t *testing.T) {
	if os.Getenv(inNamespace) == "" {
		rerunInNamespace(t)
		return
	}
	previous := buildForClusterVersion1(t)
	c := newCluster(t, func(i int) (string, string) {
		return fmt.Sprint("127.0.0.1:", 7421+i), fmt.Sprint("127.0.0.1:", 7411+i)
	})
	check(t, os.CopyFS(c.dir, os.DirFS("testdata/cluster-version-1")))
	c.run("ip link set lo up; tar -xzf data.tar.gz --no-same-owner", 0, "")
	c.startMembers(previous, memberNames...)
	c.awaitHealthy()

	config := client.Config{Endpoints: c.endpoints}
	stopLoad := startLoad(t, config, 16)
	defer stopLoad()
	locks := dial(t, config)
	stopPoolLoad := startPoolLoad(t, locks)
	defer stopPoolLoad()
	checkOldEntries := func() {
		t.Helper()
		c.run("lkactor locks pool; lkactor locks table", 0,
			`^LOCK.*\npool +held .* running .*\npool +revoked .* victim .*\npool +waiting .* writer .*\n`+
				`LOCK.*\ntable +held .* writer .*\n$`)
	}
	for i, name := range memberNames {
		c.running[name].stop()
		c.startMembers("lkactor", name)
		c.awaitHealthy()
		c.transferLeader(name)
		checkOldEntries()
		if isLast := i == len(memberNames)-1; !isLast && !abortsHarmlessCycle(t, locks, name) {
			t.Errorf("the new rule is in force after the upgrade of %s", name)
		}
	}

	c.await("lkactor cluster status --json", `"version": ?2`)
	for _, name := range memberNames {
		c.transferLeader(name)
		checkOldEntries()
		if abortsHarmlessCycle(t, locks, "later-"+name) {
			t.Errorf("the old rule is still in force under leader %s", name)
		}
	}
}

// abortsHarmlessCycle closes a cycle through a semaphore that also has a running holder, and
// reports whether the requester is aborted. The names of the locks begin with prefix.
func abortsHarmlessCycle(t *testing.T, c *client.Client, prefix string) bool {
	pool := prefix + "/pool"
	table := prefix + "/table"
	writer := openSession(t, c, "writer", "", table)
	running := openSession(t, c, "running", "")
	requester := openSession(t, c, "requester", "")
	for _, s := range []*client.Session{running, requester} {
		_, err := s.Acquire(t.Context(), pool, client.Limit(2))
		check(t, err)
	}
	enqueue(t, writer, pool, client.Limit(2))

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err := requester.Acquire(ctx, table, client.OnWait(func(string, time.Duration, *pb.AcquireResponse) { cancel() }))
	return errors.Is(err, client.ErrDeadlock)
}

// startPoolLoad runs jobs that take a table and a slot of a pool, in either order, until stop is
// called. Members that applied different rules to their cycles would soon disagree about the
// holders.
func startPoolLoad(t *testing.T, c *client.Client) (stop func()) {
	const (
		jobs   = 12
		tables = 4
		slots  = 3
	)
	var workers sync.WaitGroup
	var stopping atomic.Bool
	var attempts, finished atomic.Int64
	var tokens [tables]atomic.Int64
	ctx, cancel := context.WithCancel(context.Background())
	stop = func() {
		stopping.Store(true)
		timeout := time.AfterFunc(testTimeout, cancel)
		defer timeout.Stop()
		workers.Wait()
		t.Logf("%d jobs with a pool finished in %d attempts", finished.Load(), attempts.Load())
	}
	for i := range jobs {
		table := fmt.Sprint("load/table-", i%tables)
		steps := []struct {
			lock  string
			limit uint32
		}{{table, 0}, {"load/pool", slots}}
		if i/tables == 1 {
			slices.Reverse(steps)
		}
		work := func(ctx context.Context, g *client.Group) error {
			attempts.Add(1)
			for _, step := range steps {
				if _, err := g.Acquire(ctx, step.lock, client.Limit(step.limit)); err != nil {
					return err
				}
			}
			token := int64(g.Lease(table).Token())
			if before := tokens[i%tables].Swap(token); before >= token {
				return fmt.Errorf("saw token %d while holding %d", before, token)
			}
			return nil
		}
		workers.Go(func() {
			for !stopping.Load() {
				_, err := c.Run(ctx, client.Job{Name: fmt.Sprint("pool-job-", i)}, work)
				if err != nil {
					t.Errorf("job %d: %v", i, err)
					return
				}
				finished.Add(1)
			}
		})
	}
	return stop
}
