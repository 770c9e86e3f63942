//go:build integration

package sqlstores

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
)

// childEnv makes the test binary call runChild instead of running tests.
const childEnv = "SQLSTORES_TEST_CHILD"

// child returns a command that runs a job of runChild on the harness's table.
func (h *harness) child(job string) *exec.Cmd {
	cmd := exec.CommandContext(h.ctx, os.Args[0], job, h.name, h.location, h.table)
	cmd.Env = append(os.Environ(), childEnv+"=1")
	cmd.Stderr = os.Stderr
	return cmd
}

func runChild(args []string) {
	jobs := map[string]func(*harness) error{
		"die":         dieBeforeCommit,
		"vanish":      commitForever,
		"crashing":    serveCrashingJob,
		"endless":     serveEndlessTask,
		"append":      appendRows,
		"load":        loadDays,
		"record-late": loadDaysAndRecordLate,
		"service":     func(h *harness) error { return runService(h, args[4]) },
		"replica":     func(h *harness) error { return runReplica(h, args[4:]) },
	}
	job := jobs[args[0]]
	backends := append(allBackends, bounced)
	i := slices.IndexFunc(backends, func(b backend) bool { return b.name == args[1] })
	b := backends[i]
	db, err := sql.Open(b.driver, b.dsn(args[2]))
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	h := &harness{
		TB:       noCleanup{},
		backend:  b,
		location: args[2],
		ctx:      context.Background(),
		db:       db,
		fence:    sqlfence.New(db, b.dialect),
		table:    args[3],
	}
	if err := job(h); err != nil {
		log.Fatal(err)
	}
}

// noCleanup lets a child process use the harness.
type noCleanup struct{ testing.TB }

func (noCleanup) Helper()           {}
func (noCleanup) Cleanup(func())    {}
func (noCleanup) Fatal(args ...any) { panic(fmt.Sprint(args...)) }

// dieBeforeCommit writes a row with token 72 and kills the process.
func dieBeforeCommit(h *harness) error {
	return h.guard(72, func(tx *sql.Tx) error {
		self, err := os.FindProcess(os.Getpid())
		if err != nil {
			return err
		}
		if err := h.put("1", "uncommitted")(tx); err != nil {
			return err
		}
		return self.Kill()
	})
}

func TestKilledProcessLeavesNoRowTokenOrLock(t *testing.T) {
	forEach(t, mainBackends, func(h *harness) {
		err := h.guard(71, h.put("1", "old"))
		h.check(err)
		if err := h.child("die").Run(); !strings.Contains(fmt.Sprint(err), "killed") {
			h.Fatalf("the child exited with %v, want it to be killed", err)
		}
		h.check(h.guard(71, noop))
		h.wantToken(71)
		h.wantRow("1", "old")
	})
}

// appendRows writes with random tokens near the highest accepted one, and prints how many writes
// succeeded. The ID of each row is the number of rows before it, and its body is the token.
func appendRows(h *harness) error {
	written := 0
	for range 60 {
		accepted, err := h.fence.Accepted(h.ctx, h.table)
		if err != nil {
			return err
		}
		token := max(1, accepted-3) + rand.N(fence.Token(8))
		err = <-h.guardAsync(token, func(tx *sql.Tx) error {
			var count string
			if err := tx.QueryRow("SELECT count(*) FROM " + h.table).Scan(&count); err != nil {
				return err
			}
			return h.put(count, fmt.Sprint(int64(token)))(tx)
		})
		if err == nil {
			written++
		} else if !errors.Is(err, fence.ErrStaleToken) {
			return err
		}
	}
	fmt.Print(written)
	return nil
}

// No successful write is lost, and tokens never decrease in commit order.
func TestP2_ConcurrentProcesses(t *testing.T) {
	forEach(t, allBackends, func(h *harness) {
		const processes = 3
		var written atomic.Int64
		var wg sync.WaitGroup
		for range processes {
			wg.Go(func() {
				out, err := h.child("append").Output()
				n, parseErr := strconv.ParseInt(string(out), 10, 64)
				h.wantError(errors.Join(err, parseErr), nil)
				written.Add(n)
			})
		}
		wg.Wait()

		var tokens []int
		for id := range written.Load() {
			body := h.query(fmt.Sprintf("SELECT body FROM %s WHERE id = '%d'", h.table, id))
			token, err := strconv.Atoi(body)
			if err != nil {
				h.Fatalf("row %d of %d is missing", id, written.Load())
			}
			tokens = append(tokens, token)
		}
		h.wantRow(fmt.Sprint(written.Load()), "")
		if len(tokens) < processes || !slices.IsSorted(tokens) {
			h.Errorf("got tokens %v, want an ascending sequence", tokens)
		}
	})
}
