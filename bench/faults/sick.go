//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/leasekeeper/lkactor/bench/internal/harness"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// These faults leave a member running and sending heartbeats, although it cannot serve requests.

// blockIngress holds back the connections that other members open to m. Those that m opens work.
func (t *testbed) blockIngress(ctx context.Context, m *harness.Member) error {
	t.network.block(func(_, to string) bool { return to == m.Name })
	return t.awaitOtherLeader(ctx, m)
}

// stallHistory blocks m's history writer. A tmpfs cannot be frozen, so stallHistory takes a file
// lease on the next history file instead, which makes m wait when it opens that file.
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
		err = errors.Join(err, os.Remove(name))
	}
	if err != nil {
		return err
	}
	// It then buffers commands up to a limit. Control characters reach that limit soonest, because
	// each takes six bytes in JSON.
	value := strings.Repeat("\x01", len(ballast))
	err = t.writeUntil(ctx, m, value, func() bool {
		status, _ := t.Status(ctx, t.other(m))
		return slices.ContainsFunc(status.GetMembers(), func(s *pb.Member) bool {
			return s.Name == m.Name && strings.Contains(s.Problem, "history")
		})
	})
	if err != nil {
		return err
	}
	return t.awaitOtherLeader(ctx, m)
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
		return nil, errors.Join(os.NewSyscallError("fcntl", errno), f.Close())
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
