//go:build linux && integration

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/bench/internal/harness"
)

// An operator recovers a cluster with the commands of docs/guides/backup.md.
type operator struct {
	*harness.Cluster
	t       *testing.T
	binary  string
	highest map[string]client.Token // by lock
}

// The recoveries need all jobs to stop, so they are not among the faults that run under load. Each
// one starts from the result of the previous one.
func TestRecoveriesRepeatNoToken(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	root, err := harness.Root()
	must(t, err)
	binary := filepath.Join(dir, "lkactor")
	must(t, harness.Build(root, "-ldflags=-s", "-o", binary, "./cmd/lkactor"))
	cluster, err := harness.NewCluster(binary, 3, "--token-floor", "auto")
	must(t, err)
	defer cluster.Close()
	o := &operator{Cluster: cluster, t: t, binary: binary, highest: make(map[string]client.Token)}
	a := o.Members[0]
	b := o.Members[1]
	c := o.Members[2]

	o.runJobs("the first start")
	early := filepath.Join(dir, "early.backup")
	o.run("backup", early, "--server", a.Endpoint)
	o.runJobs("the backup")

	o.loseDisks(a)
	must(t, a.Start())
	o.run("cluster", "replace", a.Name, a.Peer, "--server", b.Endpoint)
	o.runJobs("the loss of one disk")

	o.restore(early, b)
	o.runJobs("the restore of an old backup")

	o.loseDisks(a, b)
	c.Kill()
	survivor := filepath.Join(dir, "survivor.backup")
	o.run("verify", c.Data)
	o.run("backup", "--data", c.Data, survivor)
	o.restore(survivor, a)
	o.runJobs("the loss of a majority")

	o.loseDisks(a, b, c)
	o.runJobs("the loss of all disks and backups")
}

// run runs lkactor until it succeeds, because a command fails while the members are starting.
func (o *operator) run(args ...string) {
	o.t.Helper()
	err := harness.Retry(o.t.Context(), func(ctx context.Context) error {
		out, err := exec.CommandContext(ctx, o.binary, args...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("lkactor %v: %w: %s", args, err, out)
		}
		return nil
	})
	must(o.t, err)
}

func (o *operator) loseDisks(members ...*harness.Member) {
	for _, m := range members {
		m.Kill()
		must(o.t, os.RemoveAll(m.Data))
	}
}

// restore replaces the whole cluster with a backup, which it restores on the member first.
func (o *operator) restore(backup string, first *harness.Member) {
	o.loseDisks(o.Members...)
	o.run("restore", backup, "--id", first.Name, "--data", first.Data)
	for _, m := range o.Members {
		must(o.t, m.Start())
	}
	for _, m := range o.Members {
		if m != first {
			o.run("cluster", "add", m.Name, m.Peer, "--server", first.Endpoint)
		}
	}
}

// runJobs starts the members that are down, and runs jobs through each member. Their tokens must
// exceed all earlier ones.
func (o *operator) runJobs(after string) {
	o.t.Helper()
	ctx, cancel := context.WithTimeout(o.t.Context(), 2*harness.Timeout)
	defer cancel()
	_, err := o.Start(ctx)
	must(o.t, err)
	// Each round adds a lock of which the earlier backups have no record.
	o.highest["new after "+after] = 0
	for _, m := range o.Members {
		c, err := client.Dial(ctx, client.Config{Endpoints: []string{m.Endpoint}})
		must(o.t, err)
		for lock := range o.highest {
			err := c.WithLock(ctx, lock, func(_ context.Context, l *client.Lease) error {
				if previous := o.highest[lock]; l.Token() <= previous {
					return fmt.Errorf("after %s, lock %q has token %d, but had %d", after, lock, l.Token(), previous)
				}
				o.highest[lock] = l.Token()
				return nil
			})
			must(o.t, err)
		}
		must(o.t, c.Close())
	}
}
