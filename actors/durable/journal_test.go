package durable

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestOptionDefaults(t *testing.T) {
	t.Parallel()
	given := &Cluster{Members: map[string]string{"a": "localhost:1"}}
	o, err := Config{Cluster: given}.withDefaults()
	must(t, err)
	equal(t, "HistoryFileBytes", o.HistoryFileBytes, DefaultHistoryFileBytes)
	equal(t, "HistoryMaxBytes", o.HistoryMaxBytes, DefaultHistoryMaxBytes)
	equal(t, "Listen", o.Cluster.Listen, "localhost:1")
	equal(t, "Timeout", o.Cluster.Timeout, DefaultTimeout)
	equal(t, "the caller's Timeout", given.Timeout, 0)

	given.Timeout = minTimeout
	o, err = Config{Cluster: given, HistoryFileBytes: 900, HistoryMaxBytes: 1000}.withDefaults()
	must(t, err)
	equal(t, "capped HistoryFileBytes", o.HistoryFileBytes, 500)
}

func TestJournalServesOneEngine(t *testing.T) {
	t.Parallel()
	j, err := Open(tempDir(t), Config{})
	must(t, err)
	_, statusErr := j.Status(t.Context())
	for _, err := range []error{
		j.Ready(), statusErr, j.Backup(t.Context(), io.Discard), j.RemoveMember(t.Context(), "b"),
	} {
		wantReason(t, "before the start", err, pb.Reason_REASON_NOT_LOGGED)
	}
	b := backend{j}
	voters, _ := b.Voters()
	equal(t, "metrics before the start", fmt.Sprint(b.ClusterID(), voters, b.Elections(), b.DroppedHistory()), "0 0 0")

	m, err := startEngine(t, j, actors.Config{})
	must(t, err)
	must(t, m.engine.Stop(t.Context()))
	_, err = startEngine(t, j, actors.Config{})
	wantError(t, err, "was given to an engine before")

	j, err = Open(m.dir, Config{})
	must(t, err)
	must(t, j.Close())
	_, err = startEngine(t, j, actors.Config{})
	wantError(t, err, "this journal is closed")
}

func TestStartFailsIfThePortIsTaken(t *testing.T) {
	t.Parallel()
	members := freeAddresses(t, "a", "b")
	l, err := net.Listen("tcp", members["a"])
	must(t, err)
	defer l.Close()
	_, err = tryStart(t, tempDir(t), Config{Cluster: &Cluster{Members: members}}, actors.Config{})
	wantError(t, err, "listening for other members")
}

func TestMemberFailsWithoutItsListener(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newStoppedCluster(t, "a", "b")
		a := c.start("a")
		var l *listener
		c.network.change(func() { l = c.network.listeners[address("a")] })
		must(t, l.Close())
		wantError(t, a.awaitFailure(), "accepting connections from other members")
	})
}

func TestFullDiskErrorSaysWhatToDo(t *testing.T) {
	t.Parallel()
	_, err := Open(tempDir(t), Config{disk: func(func() error) error { return syscall.ENOSPC }})
	wantError(t, err, "durable: open: ", "free some space")
	equal(t, "the error is ENOSPC", errors.Is(err, syscall.ENOSPC), true)
}

func TestWarningsNameOnlyRealProblems(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer // the handler serializes its writes
		c := newStoppedCluster(t, "a", "b", "c")
		c.logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		warnings := func(text string) int {
			c.stopAll()
			synctest.Wait()
			defer log.Reset()
			return strings.Count(log.String(), text)
		}

		c.startAll()
		c.lead("a")
		c.members["c"].stop()
		time.Sleep(c.timeout / 2)
		c.start("c").acquire("L")
		must(t, c.members["c"].snapshot(t.Context()))
		equal(t, "warnings about a quick restart", warnings("no connection to member c"), 0)

		corrupt(t, snapshotFiles(t, c.members["c"].dir)[1], "Members")
		c.start("c")
		equal(t, "warnings about a corrupt snapshot", warnings("ignoring a corrupt snapshot"), 1)

		for _, extra := range []time.Duration{0, 1} {
			c.options = Config{}
			c.start("a")
			c.start("b")
			c.options = slowDisk(c.timeout/2 + extra)
			c.start("c").acquire("L")
			time.Sleep(time.Second)
			equal(t, fmt.Sprint("warnings about a sync of ", c.timeout/2+extra), warnings("the disk is slow"), int(extra))
		}
	})
}
