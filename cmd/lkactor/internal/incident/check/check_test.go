package check

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
)

// run checks a log. Its results may follow it, after a line "-- expect".
func run(t testing.TB, text string) (*Report, error) {
	text, expect, hasResults := strings.Cut(text, "-- expect\n")
	log, err := trace.NewLog(strings.NewReader(text), "log")
	if err != nil {
		return nil, err
	}
	if !hasResults {
		return Run(t.Context(), log, nil)
	}
	results, err := trace.NewLog(strings.NewReader(expect), "expect")
	if err != nil {
		return nil, err
	}
	return Run(t.Context(), log, results)
}

// outline lists the verdict and the findings with their operation numbers.
func outline(r *Report) string {
	lines := []string{fmt.Sprintf("%s, locks %q, clients %q", r.Verdict, r.Locks, r.Clients)}
	for i, f := range slices.Concat(r.Problems, r.Doubts) {
		line := "problem " + string(f.Kind)
		if i >= len(r.Problems) {
			line = "doubt " + string(f.Kind)
		}
		if f.Rule != "" {
			line += " " + f.Rule
		}
		for _, l := range slices.Concat(f.Lines, f.Repeats) {
			line += fmt.Sprint(" ", l.Operation)
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "\n") + "\n"
}

func TestResults(t *testing.T) {
	datadriven.RunTest(t, "testdata/results", func(t *testing.T, d *datadriven.TestData) string {
		report, err := run(t, d.Input)
		if err != nil {
			return "error: " + err.Error()
		}
		return outline(report)
	})
}

func TestWarnsOfLinesOutOfOrder(t *testing.T) {
	for at, wantWarning := range map[int]bool{29: true, 31: false} {
		r, err := run(t, fmt.Sprintf(`{"op":["acquire",0,"a","L",30],"result":["granted",1,30]}
{"op":["acquire",31,"b","M",30],"result":["granted",1,61]}
{"op":["renew",%d,"a","L",30],"result":["renewed",1,59]}`, at))
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(r.String(), "goes back in time: operation 3 ") != wantWarning {
			t.Errorf("renewal at %d: want a warning: %v, got\n%s", at, wantWarning, r)
		}
	}
}

func TestUnknownResultsGetNoDiagnosis(t *testing.T) {
	const before = `{"op":["acquire",0,"a","L",9],"result":["granted",1,9]}
{"op":["acquire",0,"b","M",9],"result":["granted",1,9]}
{"op":["acquire",0,"a","M",9],"result":["queued",1]}
`
	for op, results := range map[string][]string{
		`["acquire",1,"c","N",9]`: {`["granted","1",10]`, `["granted",1,"10"]`, `["granted",0,10]`, `"granted"`},
		`["acquire",1,"b","L",9]`: {`"error: not holder"`, `["deadlock","b"]`, `["deadlock",[2]]`},
		`["renew",1,"b","M",9]`:   {`["renewed",1]`},
		`["renew",1,"c","M",9]`:   {`null`},
		`["release",1,"c","M"]`:   {`"withdrawn"`},
		`["read",1,"M","k"]`:      {`{"error":"timeout"}`},
		`["inspect",1,"M"]`:       {`{"holders":[["b","exclusive"]]}`},
	} {
		for _, result := range append(results, `"error: timeout"`, `500`) {
			r, err := run(t, fmt.Sprintf(`%s{"op":%s,"result":%s}`, before, op, result))
			if err != nil {
				t.Fatal(err)
			}
			if len(r.Problems) != 1 || r.Problems[0].Kind != WrongResult || r.Problems[0].Rule != "" {
				t.Errorf("%s returned %s: want a wrong result without a rule, got\n%s", op, result, outline(r))
			}
		}
	}
}

func TestBadInput(t *testing.T) {
	for text, want := range map[string]string{
		"":                                  "log:1: the log is empty",
		"[]":                                "log:1: the log has no operations",
		"01:00:00 w1 acquired lock db/1":    "log:1: not a plain log",
		`{"event":"granted","lock":"L"}`:    "log:1: not a plain log",
		`{"lkactor":3}`:                     "log: a history records no results",
		"[]\n-- expect\n" + `{"lkactor":3}`: "expect: a history records no results",
		`[["acquire",0,"a","L",5],` + "\n[": "log:2:2: expected",
	} {
		report, err := run(t, text)
		if report != nil || !strings.HasPrefix(fmt.Sprint(err), want) {
			t.Errorf("%.40q: got %v, want %q", text, err, want)
		}
	}
}

func TestFindingsAreBounded(t *testing.T) {
	var log strings.Builder
	for i := range 2 * maxFindings {
		fmt.Fprintf(&log, `{"op":["release",0,"a%d","L%[1]d"],"result":"released"}`+"\n", i)
	}
	log.WriteString(`{"op":["read",0,"L","k"],"result":"v"}`)
	r, err := run(t, log.String())
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Problems) != maxFindings+2 {
		t.Fatalf("got %d problems, want %d and one more of each kind", len(r.Problems), maxFindings)
	}
	if rest := r.Problems[maxFindings]; rest.Count != maxFindings || len(rest.Repeats) != maxRepeats {
		t.Errorf("the remaining releases are counted as %+v", rest)
	}
}

// Any input gets an error or a report that is safe to print.
func FuzzRun(f *testing.F) {
	f.Add(`{"op":["inspect",0,"L"],"result":{"holders":[["a"],[]]}}`)
	f.Add("{\"op\":[\"acquire\",0,\"\\u001b]0;x\",\"\u202ea\",5],\"result\":\"\u202e\"}")
	f.Fuzz(func(t *testing.T, text string) {
		r, err := run(t, text)
		if err != nil {
			return
		}
		oneLine := strings.ReplaceAll(r.String(), "\n", "")
		if strings.ContainsFunc(oneLine, escape.Hidden) {
			t.Errorf("unprintable report: %q", r)
		}
	})
}

func TestDiagnosisOfQueuesAndDeadlocks(t *testing.T) {
	const (
		readerAndWriter = `["acquire",0,"r1","L",60,"shared"]` + "\n" + `["acquire",0,"w","L",60]` + "\n"
		twoWriters      = `["acquire",0,"w1","L",60]` + "\n" + `["acquire",0,"w2","L",60]` + "\n"
		firstResults    = `["granted",1,60]` + "\n" + `["queued",1]` + "\n"
		nearCycle       = twoWriters + `["acquire",0,"x","M",60]` + "\n" + `["acquire",0,"x","L",60]` + "\n"
		nearResults     = firstResults + `["granted",1,60]` + "\n" + `["queued",2]` + "\n"
	)
	for _, test := range []struct{ log, results, want string }{
		{readerAndWriter + `["acquire",0,"r2","L",60,"shared"]`, firstResults + `["granted",2,60]`, "overtook a writer"},
		{readerAndWriter + `["acquire",0,"w2","L",60]`, firstResults + `["granted",2,60]`, "two holders"},
		{twoWriters + `["acquire",0,"r","L",60,"shared"]`, firstResults + `["granted",2,60]`, "two holders"},
		{twoWriters + `["acquire",0,"x","L",60]`, firstResults + `["deadlock",["x"]]`, "there was no deadlock"},
		{nearCycle + `["acquire",0,"w1","M",60]`, nearResults + `["queued",1]`, "A deadlock was not detected"},
		{nearCycle + `["acquire",0,"w1","M",60]`, nearResults + `["deadlock",["w1"]]`, "The wrong clients"},
	} {
		report, err := run(t, test.log+"\n-- expect\n"+test.results)
		if err != nil || len(report.Problems) != 1 || !strings.Contains(report.String(), test.want) {
			t.Errorf("%s\ngot %v and %v, want %q", test.log, report, err, test.want)
		}
	}
}

func TestOvertakingIsNotTwoHolders(t *testing.T) {
	const (
		queue = `{"op":["acquire",0,"a","L",9],"result":["granted",1,9]}
{"op":["acquire",1,"b","L",9,"%s"],"result":["queued",1]}
`
		release = `{"op":["release",2,"a","L"],"result":"released"}` + "\n"
		grant   = `{"op":["acquire",10,"c","L",9,"%s"],"result":["granted",%d,19]}`
	)
	for _, test := range []struct {
		mode, between string
		token         int
		want          Kind
	}{
		{"exclusive", release, 2, Overtaken},
		{"exclusive", "", 2, Overtaken}, // the first lease expires
		{"shared", release, 2, Overtaken},
		// In the remaining logs, something shows that b got the lock.
		{"exclusive", release, 3, TwoHolders},
		{"exclusive", release + `{"op":["renew",3,"b","L",9],"result":["renewed",2,12]}` + "\n", 2, TwoHolders},
		{"exclusive", release + `{"op":["write",3,"L","k","v",2],"result":"ok"}` + "\n", 2, TwoHolders},
	} {
		log := fmt.Sprintf(queue, test.mode) + test.between + fmt.Sprintf(grant, test.mode, test.token)
		r, err := run(t, log)
		if err != nil || len(r.Problems) != 1 || r.Problems[0].Kind != test.want {
			t.Fatalf("%s\ngot %v and %v, want %s", log, r, err, test.want)
		}
		text := strings.ReplaceAll(r.String(), `"`, "")
		if test.want == Overtaken && (!strings.Contains(text, "c overtook b") || strings.Contains(text, "two holders")) {
			t.Errorf("%s\ngot %s, want that c overtook b", log, text)
		}
	}
}

func TestReaderThatGotTheLockWasNotOvertaken(t *testing.T) {
	const (
		direct = `{"op":["acquire",0,"a","L",9,"shared"],"result":["granted",1,9]}
{"op":["acquire",0,"b","L",9,"shared"],"result":["granted",2,9]}
{"op":["acquire",0,"d","L",9,"shared"],"result":["granted",3,9]}
{"op":["release",2,"a","L"],"result":"released"}
`
		queued = `{"op":["acquire",0,"a","L",9],"result":["granted",1,9]}
{"op":["acquire",1,"b","L",9,"shared"],"result":["queued",1]}
{"op":["acquire",1,"d","L",9,"shared"],"result":["queued",2]}
{"op":["release",2,"a","L"],"result":"released"}
`
		inspect = `{"op":["inspect",2,"L"],` +
			`"result":{"holders":[["b","shared",2,11],["d","shared",3,11]],"queue":[]}}` + "\n"
		grant = `{"op":["release",3,"b","L"],"result":"released"}
{"op":["acquire",4,"c","L",9],"result":["granted",3,13]}`
	)
	for _, start := range []string{
		direct,
		queued + inspect,
		queued + `{"op":["renew",2,"d","L",9],"result":["renewed",3,11]}` + "\n",
		queued + `{"op":["write",2,"L","k","v",3],"result":"ok"}` + "\n",
	} {
		r, err := run(t, start+grant)
		if err != nil || len(r.Problems) != 1 || r.Problems[0].Kind != TwoHolders {
			t.Errorf("%s\ngot %v and %v, want two holders", start+grant, r, err)
		}
	}
}
