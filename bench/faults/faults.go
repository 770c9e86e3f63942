//go:build linux

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/bench/internal/harness"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file has the faults that the test injects into a cluster of real processes, and how it
// undoes them.

const (
	maxFaultLength = 20 * time.Second
	diskSize       = "size=1g"
	historySize    = "128MiB"
)

// A fault is applied to one member and lasts until [testbed.heal].
type fault struct {
	name        string
	apply       func(*testbed, context.Context, *harness.Member) error
	firstLength time.Duration // its minimum duration in the first round
	outage      bool          // the cluster loses its quorum, so jobs may be lost
}

var faults = []fault{
	{name: "kill -9", apply: (*testbed).kill},
	{name: "kill while jobs end", apply: (*testbed).killWhileEnding},
	{name: "freeze", apply: (*testbed).freeze, firstLength: harness.DefaultTTL + time.Second},
	{name: "isolate a member", apply: (*testbed).isolate, firstLength: 4 * time.Second},
	{name: "cut one link", apply: (*testbed).cutLink, firstLength: 2 * time.Second},
	{name: "block ingress", apply: (*testbed).blockIngress},
	{name: "stall the history", apply: (*testbed).stallHistory},
	{name: "full disk", apply: (*testbed).fillDisk},
	{name: "miss a snapshot", apply: (*testbed).missSnapshot},
	{name: "rolling restart", apply: (*testbed).rollingRestart},
	{name: "replace a member", apply: (*testbed).replace},
	{name: "isolate all members", apply: (*testbed).isolateAll, firstLength: 2 * time.Second, outage: true},
	{name: "kill all members", apply: (*testbed).killAll, outage: true},
	{name: "long outage", apply: (*testbed).killAllWhileRecording, outage: true},
}

// A testbed is a cluster whose processes, network and disks can fail.
type testbed struct {
	*harness.Cluster
	binary  string
	network *network
	history *history
	down    []*harness.Member // stopped by the current fault; any other exit is a crash
	leased  *os.File          // set by stallHistory
}

func newTestbed(ctx context.Context, binary string) (_ *testbed, err error) {
	cluster, err := harness.NewCluster(binary, 3, "--history-max-size", historySize)
	if err != nil {
		return nil, err
	}
	t := &testbed{Cluster: cluster, binary: binary, network: newNetwork(), history: newHistory()}
	defer func() {
		if err != nil {
			t.close()
		}
	}()
	for _, m := range t.Members {
		bind := harness.Loopback() + ":17412"
		m.Args = append(m.Args, "--cluster-listen", bind)
		if err := t.network.relay(m.Name, m.Peer, bind); err != nil {
			return nil, err
		}
		if err := os.Mkdir(m.Data, 0o700); err != nil {
			return nil, err
		}
		if err := mountDisk(m); err != nil {
			return nil, err
		}
	}
	_, err = t.Start(ctx)
	return t, err
}

func (t *testbed) close() {
	t.resumeHistory()
	for _, m := range t.Members {
		m.Kill()
		_ = unmountDisk(m)
	}
	t.network.close()
}

func mountDisk(m *harness.Member) error {
	return os.NewSyscallError("mount", syscall.Mount("tmpfs", m.Data, "tmpfs", 0, diskSize))
}

func resizeDisk(m *harness.Member, size string) error {
	return os.NewSyscallError("remount", syscall.Mount("", m.Data, "", syscall.MS_REMOUNT, size))
}

func unmountDisk(m *harness.Member) error {
	return os.NewSyscallError("unmount", syscall.Unmount(m.Data, syscall.MNT_DETACH))
}

// other returns a random member other than m.
func (t *testbed) other(m *harness.Member) *harness.Member {
	offset := 1 + rand.N(len(t.Members)-1)
	index := slices.Index(t.Members, m) + offset
	return t.Members[index%len(t.Members)]
}

// heal undoes any fault and waits until the cluster is healthy.
func (t *testbed) heal(ctx context.Context) error {
	t.network.block(nil)
	t.resumeHistory()
	for _, m := range t.Members {
		if !m.Running() && !slices.Contains(t.down, m) {
			return fmt.Errorf("member %s has crashed; see %s", m.Name, m.Log)
		}
		if err := resizeDisk(m, diskSize); err != nil {
			return err
		}
		m.Signal(syscall.SIGCONT)
	}
	t.down = nil
	_, err := t.Start(ctx)
	return err
}

func (t *testbed) kill(_ context.Context, m *harness.Member) error {
	m.Kill()
	t.down = append(t.down, m)
	return nil
}

func (t *testbed) killAll(ctx context.Context, _ *harness.Member) (err error) {
	for _, m := range t.Members {
		killErr := t.kill(ctx, m)
		err = errors.Join(err, killErr)
	}
	return err
}

func (t *testbed) freeze(_ context.Context, m *harness.Member) error {
	m.Signal(syscall.SIGSTOP)
	return nil
}

// isolate cuts m off from the other members. Clients can still reach it.
func (t *testbed) isolate(ctx context.Context, m *harness.Member) error {
	t.network.partition(func(a, _ string) bool { return a == m.Name })
	return t.awaitUnreachable(ctx, m, 2)
}

func (t *testbed) cutLink(ctx context.Context, m *harness.Member) error {
	other := t.other(m)
	t.network.partition(func(a, b string) bool { return a == m.Name && b == other.Name })
	return t.awaitUnreachable(ctx, m, 1)
}

func (t *testbed) isolateAll(ctx context.Context, m *harness.Member) error {
	t.network.partition(func(_, _ string) bool { return true })
	return t.awaitUnreachable(ctx, m, 2)
}

// awaitUnreachable confirms a partition by waiting until m reports n unreachable members.
func (t *testbed) awaitUnreachable(ctx context.Context, m *harness.Member, n int) error {
	return harness.Retry(ctx, func(ctx context.Context) error {
		status, err := t.Status(ctx, m)
		if err != nil {
			return err
		}
		unreachable := slices.DeleteFunc(status.Members, func(m *pb.Member) bool { return m.Error == "" })
		if len(unreachable) < n {
			return fmt.Errorf("the partition has no effect on member %s", m.Name)
		}
		return nil
	})
}

// fillDisk shrinks m's disk and writes until m exits because of ENOSPC.
func (t *testbed) fillDisk(ctx context.Context, m *harness.Member) error {
	const spareBlocks = 64
	before, err := os.Stat(m.Log)
	if err != nil {
		return err
	}

	// Shrinking fails if the member has used up the spare blocks in the meantime.
	err = harness.Retry(ctx, func(context.Context) error {
		var disk syscall.Statfs_t
		if err := syscall.Statfs(m.Data, &disk); err != nil {
			return err
		}
		return resizeDisk(m, fmt.Sprint("nr_blocks=", disk.Blocks-disk.Bfree+spareBlocks))
	})
	if err != nil {
		return err
	}

	// The member may free enough space to continue, so keep the disk full.
	filler := filepath.Join(m.Data, "filler")
	defer os.Remove(filler)
	err = t.writeUntil(ctx, m, func() bool {
		f, err := os.OpenFile(filler, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
		if err == nil {
			_, _ = f.WriteString(ballast) // fails once the disk is full
			_ = f.Close()
		}
		return !m.Running()
	})
	if err != nil {
		return err
	}

	t.down = append(t.down, m)
	output, err := os.ReadFile(m.Log)
	if err != nil {
		return err
	}
	newOutput := output[before.Size():]
	diskFull := []byte(syscall.ENOSPC.Error())
	if !bytes.Contains(newOutput, diskFull) {
		return fmt.Errorf("member %s exited without reporting the full disk; see %s", m.Name, m.Log)
	}
	return nil
}

// missSnapshot keeps m down until the others have dropped the log entries that it needs. Members
// retain the log back to their second newest snapshot.
func (t *testbed) missSnapshot(ctx context.Context, m *harness.Member) error {
	seen := make(map[string]bool)
	countSnapshots := func() int {
		for _, m := range t.Members {
			names, _ := filepath.Glob(filepath.Join(m.Data, "snapshots", "*.snap"))
			for _, name := range names {
				seen[name] = true
			}
		}
		return len(seen)
	}

	if err := t.kill(ctx, m); err != nil {
		return err
	}
	want := countSnapshots() + 2*(len(t.Members)-1)
	return t.writeUntil(ctx, m, func() bool { return countSnapshots() >= want })
}

var ballast = strings.Repeat("x", 64<<10)

// writeUntil stores ballast repeatedly, which grows the log, until done returns true. It sends no
// requests to the failing member.
func (t *testbed) writeUntil(ctx context.Context, failing *harness.Member, done func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, 3*harness.Timeout)
	defer cancel()
	c, err := client.Dial(ctx, client.Config{Endpoints: []string{t.other(failing).Endpoint}})
	if err != nil {
		return err
	}
	defer c.Close()
	return c.WithLock(ctx, "ballast", func(ctx context.Context, l *client.Lease) error {
		for !done() {
			err := c.Write(ctx, l.Lock(), key, ballast, l.Token())
			if err != nil && !errors.Is(err, client.ErrOutcomeUnknown) {
				return fmt.Errorf("growing the log: %w", err)
			}
		}
		return nil
	})
}

func (t *testbed) rollingRestart(ctx context.Context, _ *harness.Member) error {
	for _, m := range t.Members {
		if err := m.Stop(); err != nil {
			return err
		}
		t.down = append(t.down, m)
		if err := t.heal(ctx); err != nil {
			return err
		}
	}
	return nil
}

// replace destroys m and its disk, and starts an empty server in its place.
func (t *testbed) replace(ctx context.Context, m *harness.Member) error {
	m.Kill()
	if i := slices.Index(m.Args, "--cluster"); i >= 0 {
		m.Args[i] = "--join"
		m.Args[i+1] = m.Peer
	}
	if err := unmountDisk(m); err != nil {
		return err
	}
	if err := mountDisk(m); err != nil {
		return err
	}
	if err := m.Start(); err != nil {
		return err
	}

	if err := t.history.awaitProgress(ctx); err != nil {
		return err
	}
	return harness.Retry(ctx, func(ctx context.Context) error {
		_, err := t.other(m).Admin().ReplaceMember(ctx, &pb.ReplaceMemberRequest{Name: m.Name, Address: m.Peer})
		return err
	})
}
