//go:build integration

package sqlstores

import (
	"bufio"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/fence"
)

var ledgerKills = flag.Int("ledger-kills", 20, "how many processes TestLedgerSurvivesKills kills for each database")

const (
	firstDayEnv = "SQLSTORES_TEST_FIRST_DAY" // the day at which a child resumes
	rowsPerDay  = 3
)

func TestLedgerSurvivesKills(t *testing.T) {
	forEach(t, mainBackends, func(h *harness) {
		if wrong := h.loadWithKills("load", *ledgerKills); len(wrong) > 0 {
			h.Errorf("these days do not have %d rows: %v", rowsPerDay, wrong)
		}
	})
}

// This control shows that loadWithKills finds the fault that the ledger prevents.
func TestKillDuplicatesWorkThatIsRecordedLate(t *testing.T) {
	forEach(t, mainBackends, func(h *harness) {
		if wrong := h.loadWithKills("record-late", 1); len(wrong) != 1 || wrong[1] != 2*rowsPerDay {
			h.Errorf("the wrong days and their rows are %v, want only day 1 to be duplicated", wrong)
		}
	})
}

// loadWithKills repeatedly starts and kills a child, and then finishes the interrupted day. It
// returns the number of rows of each day that has a duplicate or a gap.
func (h *harness) loadWithKills(job string, kills int) (wrong map[int]int) {
	h.ledger()
	lastDay := 0
	for range kills {
		lastDay = h.killLoader(job, max(0, lastDay-1))
	}
	h.check(h.commitDay(lastDay, h.insertDay(lastDay)))

	wrong = map[int]int{}
	for day := range lastDay + 1 {
		rows, err := strconv.Atoi(h.query(fmt.Sprintf("SELECT count(*) FROM %s WHERE body = '%d'", h.table, day)))
		h.check(err)
		if rows != rowsPerDay {
			wrong[day] = rows
		}
	}
	return wrong
}

// killLoader kills a child at a random moment, and returns the last day that the child printed. The
// delay is a fraction of the time that a day took, so it covers every step on any machine.
func (h *harness) killLoader(job string, firstDay int) (lastDay int) {
	cmd := h.child(job)
	cmd.Env = append(cmd.Env, fmt.Sprint(firstDayEnv, "=", firstDay))
	out, err := cmd.StdoutPipe()
	h.check(err)
	h.check(cmd.Start())
	var start time.Time
	for n, lines := 0, bufio.NewScanner(out); lines.Scan(); n++ {
		lastDay, err = strconv.Atoi(lines.Text())
		h.check(err)
		switch n {
		case 0:
			start = time.Now()
		case 1:
			time.Sleep(rand.N(2*time.Since(start) + 1))
			h.check(cmd.Process.Kill())
		}
	}
	if err := cmd.Wait(); !strings.Contains(fmt.Sprint(err), "killed") {
		h.Fatalf("the child exited with %v, want it to be killed", err)
	}
	return lastDay
}

// insertDay returns work that is not idempotent, because its rows have random IDs.
func (h *harness) insertDay(day int) callback {
	return func(tx *sql.Tx) error {
		for range rowsPerDay {
			if err := h.put(fmt.Sprint(rand.Uint64()), fmt.Sprint(day))(tx); err != nil {
				return err
			}
		}
		return nil
	}
}

// commitDay commits fn under a random slot of a pool, and retries conflicts.
func (h *harness) commitDay(day int, fn callback) error {
	for {
		if _, err := h.commit(fmt.Sprint(day), h.slot(rand.N(4)), fn); !errors.Is(err, fence.ErrConflict) {
			return err
		}
	}
}

// loadDays loads one day after another until it is killed. It prints each day as its work begins.
func loadDays(h *harness) error {
	day, err := strconv.Atoi(os.Getenv(firstDayEnv))
	for ; err == nil; day++ {
		err = h.commitDay(day, func(tx *sql.Tx) error {
			fmt.Println(day)
			return h.insertDay(day)(tx)
		})
	}
	return err
}

// loadDaysAndRecordLate writes each record after the work's commit. On day 1, it waits between the
// two until it is killed.
func loadDaysAndRecordLate(h *harness) error {
	for day := 0; ; day++ {
		if err := h.guard(1, h.insertDay(day)); err != nil {
			return err
		}
		fmt.Println(day)
		if day == 1 {
			time.Sleep(testTimeout)
			return errors.New("the process was not killed")
		}
		if err := h.commitDay(day, noop); err != nil {
			return err
		}
	}
}
