package runpage_test

import (
	"html"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/graph/runpage"
	"github.com/leasekeeper/lkactor/actors/internal/runs"
	"github.com/leasekeeper/lkactor/actors/locktest"
)

// A pooledLedger claims to have the given connection pool.
type pooledLedger struct {
	runs.Ledger[int]
	pool *runs.Pool
}

func (l *pooledLedger) Tables(any) runs.Ledger[int] { return l }
func (l *pooledLedger) Pool() *runs.Pool            { return l.pool }

// textOf returns the words that a reader sees at target.
func textOf(rs *graph.Runs, target string) string {
	w := httptest.NewRecorder()
	runpage.New(rs).ServeHTTP(w, httptest.NewRequest("GET", target, nil))
	text := regexp.MustCompile(`(?s)<(style|script)[^>]*>.*?</(style|script)>|<[^>]*>`).ReplaceAllString(w.Body.String(), "")
	return strings.Join(strings.Fields(html.UnescapeString(text)), " ")
}

func TestPageExplainsEachSituation(t *testing.T) {
	now := time.Now()
	longAgo := now.Add(-time.Hour)
	start := func(row *runs.Row, at time.Time) {
		_ = row.Start(runs.Owner{Token: row.Token + 1, IsCompatible: true}, at)
	}
	fail := func(row *runs.Row, retryAt time.Time) {
		start(row, now)
		row.SetHeartbeat(runs.Heartbeat{At: now, Failed: map[string]runs.Failure{"a": {Reason: "timed out", Count: 9}}}, nil)
		_ = row.Fail(runs.Reasons{Run: "a task has failed"}, now, retryAt)
	}
	for name, test := range map[string]struct {
		change   func(*runs.Row)
		isSQLite bool
		age      time.Duration // of the submission
		want     []string
	}{
		"queued":  {change: func(*runs.Row) {}, want: []string{"1 queued"}},
		"running": {change: func(row *runs.Row) { start(row, now) }, want: []string{"1 running", "Started", "Last heartbeat"}},
		"retried": {
			change: func(row *runs.Row) { fail(row, now); start(row, now) },
			want: []string{
				"Status: running again after a failure", "The run as a whole has failed once. The last reason was “a task has failed”.",
				"9 failed attempts in all, most recently: timed out",
			},
		},
		"crashed": {
			change: func(row *runs.Row) { start(row, now); start(row, now) },
			want:   []string{"A crash or a database outage has interrupted the run once."},
		},
		"needs an operator": {
			change: func(row *runs.Row) { fail(row, time.Time{}) },
			want:   []string{"It will not be retried automatically.", "Runs.Resume", "Runs.Redo", "Runs.Cancel"},
		},
		"stopping": {
			change: func(row *runs.Row) { start(row, now); _ = row.Cancel(now) },
			want:   []string{"a task is still running", "its function has not returned yet"},
		},
		"pruned": {
			change: func(row *runs.Row) { _ = row.Succeed(now); _ = row.BeginPruning() },
			want:   []string{"has not touched their output"},
		},
		"no heartbeat": {
			change: func(row *runs.Row) { start(row, longAgo) },
			want:   []string{"no heartbeat since", "database connections are in use"},
		},
		"no heartbeat in SQLite": {
			change: func(row *runs.Row) { start(row, longAgo) }, isSQLite: true,
			want: []string{"no heartbeat since", "blocking all other writes to SQLite"},
		},
		"overdue": {
			change: func(*runs.Row) {}, age: time.Hour,
			want: []string{"overdue: no scheduler has started it"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			memory := new(locktest.Ledger[int])
			ledger := &pooledLedger{memory.Tables(memory), runs.NewPool(4, test.isSQLite)}
			rs := graph.RunsOf(ledger, "g")
			_ = ledger.Runs().Add(t.Context(), nil, "g", []string{"1"}, runs.Submitted, now.Add(-test.age))
			row, _ := ledger.Runs().Get(t.Context(), "g", "1", true)
			row.Tasks = []byte(`[{"name":"a","kind":"commit"}]`)
			test.change(&row)
			_, _ = ledger.Runs().Put(t.Context(), "g", &row)

			text := textOf(rs, "/?run=1")
			for _, want := range test.want {
				if !strings.Contains(text, want) {
					t.Errorf("the page lacks %q: %s", want, text)
				}
			}
			text += textOf(rs, "/")
			if word := regexp.MustCompile(`\b(wanted|begun|working|silent)\b`).FindString(text); word != "" {
				t.Errorf("the page shows the stored word %q: %s", word, text)
			}
			if strings.Contains(text, "SQLite") != test.isSQLite {
				t.Errorf("the page names the wrong database: %s", text)
			}
		})
	}
}
