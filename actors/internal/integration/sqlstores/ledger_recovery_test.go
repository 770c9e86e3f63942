//go:build integration

package sqlstores

import (
	"bytes"
	"net"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
)

// A retry runs the work only if the first commit did not arrive.
func TestLedgerRetriesLostCommit(t *testing.T) {
	for f, want := range map[fault]string{dropRequest: "retry", dropResponse: "first"} {
		forEach(t, serverBackends, func(h *harness) {
			h.ledger()
			p := h.startProxy(f, isCommit)
			ran, err := h.connect(p.addr()).commit("mon", h.slot(0), h.put("1", "first"))
			if h.wantError(err, fence.ErrOutcomeUnknown); ran {
				h.Error("Commit reported a commit whose outcome is unknown")
			}
			h.wantCommit("mon", h.slot(0), h.put("1", "retry"), want == "retry")
			h.wantRow("1", want)
		})
	}
}

// While a COMMIT is in flight, Done is false, but a retry in another slot waits for the outcome.
func TestLedgerWaitsForDelayedCommit(t *testing.T) {
	forEach(t, serverBackends, func(h *harness) {
		l := h.ledger()
		p := h.startProxy(delayRequest, isCommit)
		_, err := h.connect(p.addr()).commit("mon", h.slot(0), h.put("1", "delayed"))
		h.wantError(err, fence.ErrOutcomeUnknown)
		h.wantDone(l, "mon", false)

		skipped := make(chan struct{})
		go func() {
			defer close(skipped)
			h.wantCommit("mon", h.slot(1), h.mustNotRun, false)
		}()
		h.awaitWaiter()
		p.deliver()
		<-skipped
		h.wantRow("1", "delayed")
	})
}

func TestLedgerRepeatsOnlyWhatARestoreLost(t *testing.T) {
	forEach(t, mainBackends, func(h *harness) {
		h = h.newDatabase()
		h.ledger()
		h.wantCommit("mon", h.slot(0), h.put("mon", "first"), true)
		restore := h.dump()
		h.wantCommit("tue", h.slot(0), h.put("tue", "first"), true)

		h = restore()
		h.wantRow("tue", "")
		h.wantCommit("mon", h.slot(1), h.mustNotRun, false)
		h.wantCommit("tue", h.slot(1), h.put("tue", "second"), true)
		h.wantRow("mon", "first")
		h.wantRow("tue", "second")
	})
}

// dump backs up a database of newDatabase. The result restores it, and connects to it again.
func (h *harness) dump() (restore func() *harness) {
	if h.dialect == sqlfence.SQLite {
		file := filepath.Join(h.TempDir(), "backup.db")
		h.exec("VACUUM INTO '" + file + "'")
		return func() *harness { return h.connect(file) }
	}
	host, port, err := net.SplitHostPort(h.location)
	h.check(err)
	dumper, loader := []string{"mariadb-dump"}, []string{"mariadb"}
	target := []string{"--no-defaults", "--protocol=tcp", "-h", host, "-P", port, "-u", "root", h.table}
	if h.dialect == sqlfence.PostgreSQL {
		dumper, loader = []string{"pg_dump", "--clean"}, []string{"psql", "-X", "-v", "ON_ERROR_STOP=1"}
		target = []string{h.dsn(h.location)}
	}
	run := func(command []string, input []byte) []byte {
		var stderr bytes.Buffer
		cmd := exec.CommandContext(h.ctx, command[0], append(command[1:], target...)...)
		cmd.Stdin = bytes.NewReader(input)
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		if err != nil {
			h.Fatalf("%s: %v\n%s", command[0], err, &stderr)
		}
		return out
	}
	backup := run(dumper, nil)
	return func() *harness {
		run(loader, backup)
		return h.connect(h.location)
	}
}
