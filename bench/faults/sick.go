//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"syscall"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/bench/internal/harness"
)

// These faults leave a member running and sending heartbeats, although a part of it has failed.

// blockIngress holds back the connections that other members open to m. Those that m opens work.
func (t *testbed) blockIngress(ctx context.Context, m *harness.Member) error {
	t.network.block(func(_, to string) bool { return to == m.Name })
	return t.awaitOtherLeader(ctx, m)
}

// stallHistory blocks the writer of m's history files. That must not affect the service. A tmpfs
// cannot be frozen, so stallHistory takes a file lease on the next history file instead, which
// makes m wait when it opens that file.
func (t *testbed) stallHistory(ctx context.Context, m *harness.Member) error {
	dir := filepath.Join(m.Data, "history")
	// A lease is refused while m is writing the file.
	err := harness.Retry(ctx, func(context.Context) (err error) {
		t.leased, err = leaseFile(filepath.Join(dir, "next.tmp"))
		return err
	})
	if err != nil {
		return err
	}

	// The member starts a new file when it finds the current one deleted.
	files, err := filepath.Glob(filepath.Join(dir, "history-*"))
	if err != nil {
		return err
	}
	for _, name := range files {
		removeErr := os.Remove(name)
		err = errors.Join(err, removeErr)
	}
	if err != nil {
		return err
	}

	// The blocked member buffers events up to a limit, so produce them until it drops some.
	ctx, cancel := context.WithTimeout(ctx, 3*harness.Timeout)
	defer cancel()
	c, err := client.Dial(ctx, client.Config{Endpoints: []string{t.other(m).Endpoint}})
	if err != nil {
		return err
	}
	defer c.Close()
	before, err := t.Status(ctx, m)
	if err != nil {
		return err
	}
	dropped := func() bool { return t.hasDroppedHistory(ctx, m) }
	if err := harness.GrowHistory(ctx, c, dropped); err != nil {
		return err
	}
	after, err := t.Status(ctx, m)
	if err == nil && after.Leader != before.Leader {
		return fmt.Errorf("a stalled history moved the leadership from %s to %s", before.Leader, after.Leader)
	}
	return err
}

var droppedHistory = regexp.MustCompile(`(?m)^lkactor_history_dropped_total\S* [1-9]`)

// hasDroppedHistory reports whether m's metrics show a gap in its history.
func (t *testbed) hasDroppedHistory(ctx context.Context, m *harness.Member) bool {
	metrics, _ := t.Metrics(ctx, m)
	return droppedHistory.Match(metrics)
}

// leaseFile creates a file that other processes cannot open for writing until it is closed. The
// kernel breaks the lease after fs.lease-break-time, which is 45 s by default.
func leaseFile(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	_, _, errno := syscall.Syscall(syscall.SYS_FCNTL, f.Fd(), syscall.F_SETLEASE, syscall.F_RDLCK)
	if errno != 0 {
		err := os.NewSyscallError("fcntl", errno)
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// resumeHistory undoes stallHistory, if it was called.
func (t *testbed) resumeHistory() {
	if t.leased != nil {
		_ = t.leased.Close()
		t.leased = nil
	}
}

// awaitOtherLeader waits until a member other than m is the leader.
func (t *testbed) awaitOtherLeader(ctx context.Context, m *harness.Member) error {
	return harness.Retry(ctx, func(ctx context.Context) error {
		status, err := t.Status(ctx, t.other(m))
		if err != nil {
			return err
		}
		if status.Leader == "" || status.Leader == m.Name {
			return fmt.Errorf("no member has taken over from %s: %v", m.Name, status)
		}
		return nil
	})
}
