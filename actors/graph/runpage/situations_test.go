package runpage_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/internal/runs"
	"github.com/leasekeeper/lkactor/actors/locktest"
)

// A table is a graph whose rows a test edits directly.
type table struct {
	*testing.T
	runs  *graph.Runs
	store runs.Store
}

func newTable(t *testing.T, ids ...string) table {
	ledger := new(locktest.Ledger[int])
	tb := table{t, graph.RunsOf(ledger, "g"), ledger.Tables(ledger).Runs()}
	tb.check(tb.runs.Submit(t.Context(), ids...))
	return tb
}

func numbers(n int) (ids []string) {
	for i := range n {
		ids = append(ids, fmt.Sprint(i))
	}
	return ids
}

func (t table) check(err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// start starts a run with the stored plan tasks, and then applies change to its row.
func (t table) start(id, tasks string, change func(*runs.Row) error) {
	t.Helper()
	row, err := t.store.Get(t.Context(), "g", id, true)
	t.check(err)
	t.check(row.Start(runs.Owner{Token: 1, IsCompatible: true, Tasks: []byte(tasks)}, time.Now()))
	t.check(change(&row))
	_, err = t.store.Put(t.Context(), "g", &row)
	t.check(err)
}

// want checks that the page has each of texts. A text that begins with "!" must be absent.
func (t table) want(target string, texts ...string) {
	t.Helper()
	page := textOf(t.runs, target)
	for _, text := range texts {
		if text, isAbsent := strings.CutPrefix(text, "!"); strings.Contains(page, text) == isAbsent {
			t.Errorf("%s: contains %q is %v: %s", target, text, isAbsent, page)
		}
	}
}

const twoTasks = `[{"name":"load","kind":"commit"},{"name":"report","kind":"commit","after":["load"]}]`

func succeed(row *runs.Row) error { return row.Succeed(time.Now().Add(-time.Hour)) }

func TestPrunedRunsStillCountAsDone(t *testing.T) {
	tb := newTable(t, numbers(60)...)
	for _, id := range numbers(22) {
		tb.start(id, "[]", succeed)
	}
	tb.want("/", "22 of 60 done")
	tb.check(tb.runs.Prune(t.Context(), time.Now()))
	tb.want("/", "22 of 60 done", "no longer listed: 22")
	tb.want("/?before=21", "no longer exists", "Older runs", "!no runs")
}

func TestCanceledRunPromisesNothing(t *testing.T) {
	tb := newTable(t, "1", "2")
	tb.start("1", twoTasks, succeed)
	tb.check(tb.runs.Redo(t.Context(), "1", ""))
	tb.check(tb.runs.Cancel(t.Context(), "1", "2"))
	tb.want("/?run=1", "Redo on hold", "2 canceled", "!Redo requested", "!pending")
	tb.want("/?run=2", "canceled before any task started", "!once the run has started")
}

func TestRunWithLostRecordsCountsAsFailed(t *testing.T) {
	tb := newTable(t, append([]string{"lost"}, numbers(40)...)...)
	tb.start("lost", twoTasks, succeed)
	tb.want("/", "0 of 41 done, 1 failed", "lost: it had succeeded")
	tb.want("/?state=failed", "0 of 41 done, 1 failed", "lost: it had succeeded")
	tb.want("/?state=done", "No runs are in the state")
	tb.want("/?run=lost", "Runs.Resume", "!Redo")
}

func TestLongIDsGetDistinctHeadings(t *testing.T) {
	const long = "-daily-export-of-orders-"
	tb := newTable(t, "berlin"+long, "paris"+long, long+"1"+long, long+"2"+long, long+"3")
	tb.want("/", "berlin-daily-ex…", "paris-daily-exp…", long+"1"+long, long+"2"+long, "…ort-of-orders-3")
}

func TestRetryShowsWhatIsBlocked(t *testing.T) {
	tb := newTable(t, "1")
	tb.start("1", twoTasks, func(row *runs.Row) error {
		row.SetHeartbeat(runs.Heartbeat{At: time.Now(), Failed: map[string]runs.Failure{"load": {Reason: "timed out", Count: 1}}}, nil)
		return nil
	})
	tb.want("/?run=1", "1 retrying", "1 blocked report blocked by load")
}

func TestRunWithoutHeartbeatNamesItsTask(t *testing.T) {
	tb := newTable(t, numbers(40)...) // the first run is too old for the grid
	tb.start("0", twoTasks, func(row *runs.Row) error {
		// Stored rows may have the key mayBeMute, which has no field.
		row.Reasons = []byte(`{"progress":{"report":{"heardAt":"2020-01-02T12:00:00Z","mayBeMute":true,
			"working":{"load":{"since":"2020-01-02T11:00:00Z","attempt":1}}}}}`)
		return nil
	})
	for _, target := range []string{"/", "/?run=0"} {
		tb.want(target, "no heartbeat since 2020-01-0", "load attempt 1, started at", "slow or dead", "!running since")
	}
}
