package check

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
)

type file struct{ name, text string }

// run checks the files. A file named "expect" holds recorded results.
func run(t testing.TB, opts Options, files ...file) (*Report, error) {
	var logs []*trace.Log
	for _, f := range files {
		log, err := trace.NewLog(strings.NewReader(f.text), f.name)
		if err != nil {
			return nil, err
		}
		if f.name == "expect" {
			opts.Results = log
		} else {
			logs = append(logs, log)
		}
	}
	return Run(t.Context(), logs, opts)
}

func mustRun(t *testing.T, text string) *Report {
	t.Helper()
	report, err := run(t, Options{}, file{"log", text})
	if err != nil {
		t.Fatal(err)
	}
	return report
}

func mustMap(t *testing.T, specs []string) Mapping {
	t.Helper()
	m, err := ParseMapping(specs)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// outline lists the verdict and the findings with their line numbers.
func outline(r *Report) string {
	lines := []string{fmt.Sprintf("%s, locks %q, owners %q", r.Verdict, r.Locks, r.Owners)}
	for i, f := range slices.Concat(r.Problems, r.Doubts) {
		line := "problem " + string(f.Kind)
		if i >= len(r.Problems) {
			line = "doubt " + string(f.Kind)
		}
		if f.Rule != "" {
			line += " " + f.Rule
		}
		for _, l := range slices.Concat(f.Lines, f.Repeats) {
			position := int64(l.Number)
			if position == 0 { // one of lkactor's own logs
				position = l.Operation
			}
			line += fmt.Sprint(" ", position)
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "\n") + "\n"
}

// TestScripts runs testdata/scripts. The input is a log, optionally preceded by flags, or several
// logs that each follow a line "-- NAME".
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/scripts", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			var opts Options
			var specs []string
			files := []file{{name: "log"}}
			for line := range strings.Lines(d.Input + "\n") {
				switch flag, value, _ := strings.Cut(strings.TrimSpace(line), " "); flag {
				case "--map":
					specs = append(specs, value)
				case "--time":
					opts.Layout = value
				case "--skew":
					opts.Skew = new(parseDuration(value, 0))
				case "--":
					files = append(files, file{name: value})
				default:
					files[len(files)-1].text += line
				}
			}
			files = slices.DeleteFunc(files, func(f file) bool { return f.text == "" })
			opts.Mapping = mustMap(t, specs)
			report, err := run(t, opts, files...)
			if err != nil {
				return "error: " + err.Error()
			}
			return outline(report)
		})
	})
}

// documentedOptions returns the flags of the command that checks log in docs/guides/check.md.
func documentedOptions(t *testing.T, log string) Options {
	t.Helper()
	document, err := os.ReadFile("../../../../../docs/guides/check.md")
	if err != nil {
		t.Fatal(err)
	}
	_, command, found := strings.Cut(string(document), "```sh\nlkactor check "+log)
	if !found {
		t.Fatalf("the document has no command for %s", log)
	}
	command, _, _ = strings.Cut(command, "```")
	var specs []string
	for _, match := range regexp.MustCompile(`--map '([^']+)'`).FindAllStringSubmatch(command, -1) {
		specs = append(specs, match[1])
	}
	opts := Options{Mapping: mustMap(t, specs)}
	if strings.Contains(command, "--skew 0") {
		opts.Skew = new(time.Duration(0))
	}
	return opts
}

// The captured logs come from real programs; see capture.sh next to them.
func TestDocumentedMappings(t *testing.T) {
	for name, kind := range map[string]Kind{
		"captured/filelock-clean.log":   "",
		"captured/filelock-deleted.log": TwoHolders,
		"captured/redis-clean.log":      "",
		"captured/redis-overrun.log":    TwoHolders,
		"shedlock-clean.log":            "",
		"shedlock-overlap.log":          TwoHolders,
	} {
		text, err := os.ReadFile(filepath.Join("testdata", name))
		if err != nil {
			t.Fatal(err)
		}
		program, _, _ := strings.Cut(filepath.Base(name), "-")
		opts := documentedOptions(t, program+".log")
		lines := slices.Collect(strings.Lines(string(text)))
		slices.Reverse(lines)
		variants := map[string]string{"oldest first": string(text), "newest first": strings.Join(lines, "")}
		for variant, log := range variants {
			r, err := run(t, opts, file{"log", log})
			if err != nil {
				t.Fatal(err)
			}
			clean := kind == "" && r.Verdict == NoneFound && len(r.Locks) == 1
			faulty := len(r.Problems) == 1 && r.Problems[0].Kind == kind && r.Problems[0].Count == 1
			asExpected := clean || faulty
			if !asExpected || len(r.Doubts) > 0 {
				t.Errorf("%s, %s: want %q, got\n%s", name, variant, kind, r)
			}
		}
		if r := mustRun(t, string(text)); r.Verdict != Inconclusive || r.Unmapped != len(lines) {
			t.Errorf("%s without a mapping: got\n%s", name, r)
		}
	}
}

func TestExampleMappingFitsItsLines(t *testing.T) {
	var specs []string
	for _, match := range regexp.MustCompile(`--map '([^']+)'`).FindAllStringSubmatch(exampleMapping, -1) {
		specs = append(specs, match[1])
	}
	lines := regexp.MustCompile(`12:00.*`).FindAllString(exampleMapping, -1)
	r, err := run(t, Options{Mapping: mustMap(t, specs)}, file{"log", strings.Join(lines, "\n")})
	if err != nil {
		t.Fatal(err)
	}
	const want = "Events: 1 granted, 1 released\nLocks:  payout\nOwners: worker-1\n"
	if !strings.HasPrefix(r.String(), want) {
		t.Errorf("got\n%s", r)
	}
}

func TestBadInput(t *testing.T) {
	const line = "01:00:00 w1 acquired lock db/1\n"
	for text, want := range map[string]string{
		"":                                       "log:1: the log is empty",
		" \n\n":                                  "log:1: the log is empty",
		"time,lock,owner\n":                      "log:1: the log has no entries",
		"[]":                                     "log:1: the log has no operations",
		line + "a\x00b\n":                        "log:2: binary data",
		line + line + "\x01\x02\x03\x04\n":       "log:3: binary data",
		line + "\x94E\xa1\xe7\xff{\n":            "log:2: binary data",
		"\xff\xfe0\x001\x00":                     "log:1: binary data",
		line + strings.Repeat("x", maxLineBytes): "log:2: the line is longer than 16 MiB",
		`[["acquire",0,"a","L",5],` + "\n[":      "log:2:2: expected",
	} {
		report, err := run(t, Options{}, file{"log", text})
		if report != nil || !strings.HasPrefix(fmt.Sprint(err), want) {
			t.Errorf("%.40q: got %v, want %q", text, err, want)
		}
	}
}

func TestInvalidMapping(t *testing.T) {
	for spec, want := range map[string]string{
		"lock":       "must have the form NAME=SOURCE",
		"lock=~":     "must have the form NAME=SOURCE",
		"lock=~(":    "lock: error parsing regexp",
		"grant=~got": `unknown name "grant"`,
	} {
		if _, err := ParseMapping([]string{spec}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", spec, err, want)
		}
	}
}

func TestMappingSources(t *testing.T) {
	const object = `{"data":{"key":"L","n":7},"msg":"got lock-9","host":"h"}`
	for _, test := range []struct{ line, specs, want string }{
		{object, `lock=data.key`, "L"},
		{object, `lock=msg~lock-(\d)`, "9"},
		{object, `lock=~got.lock`, "got lock"},
		{object, `lock==all`, "all"},
		{object, `lock=missing lock=data.n`, "7"},
		{object, `n=data.n lock=host+n`, "h/7"},
		{object, `lock=file`, "app.log"},
		{`lock="a b" x=1`, `lock=lock`, "a b"},
		{`1,"a,b",3`, `lock=2`, "a,b"},
	} {
		m := mustMap(t, strings.Fields(test.specs))
		e := &entry{Line: Line{File: "app.log.2.gz", Text: test.line}, reader: &reader{times: newTimeParser(Options{})}}
		e.parse()
		if m.get(e, "lock") != test.want {
			t.Errorf("%s: got %q, want %q", test.specs, m.get(e, "lock"), test.want)
		}
	}
}

func TestTimestamps(t *testing.T) {
	berlin := time.FixedZone("", 3600)
	for text, want := range map[string]string{
		"1804122000":                      "2027-03-04T01:00:00Z",
		"x 1804122000.25 y":               "2027-03-04T01:00:00.25Z",
		"1804122000250":                   "2027-03-04T01:00:00.25Z",
		"1804122000250000":                "2027-03-04T01:00:00.25Z",
		"1804122000250000000":             "2027-03-04T01:00:00.25Z",
		"2027-03-04T01:00:00.25Z":         "2027-03-04T01:00:00.25Z",
		"2027-03-04 02:00:00,250 17 INFO": "2027-03-04T01:00:00.25Z",
		"2027-03-04T01:00:00,250000000Z":  "2027-03-04T01:00:00.25Z",
		"2027-03-04 01:00:00.250 UTC":     "2027-03-04T01:00:00.25Z",
		"2027-03-03 20:00:00-05":          "2027-03-04T01:00:00Z",
		"[04/Mar/2027:03:00:00 +0200]":    "2027-03-04T01:00:00Z",
		"Mar 04, 2027 2:00:00 PM":         "2027-03-04T13:00:00Z",
		"Thu Mar  4 02:00:00 CET 2027":    "2027-03-04T01:00:00Z",
		"04.03.2027 02:00:00":             "2027-03-04T01:00:00Z",
		"Jan  1 02:00:00 host":            "2027-01-01T01:00:00Z", // the year after the previous line
		"I1231 23:59:59.500000 1":         "2026-12-31T22:59:59.5Z",
		"00:00:01":                        "2026-12-31T23:00:01Z", // the day after the previous line
	} {
		p := timeParser{zone: berlin, previous: time.Date(2026, 12, 31, 23, 59, 0, 0, berlin)}
		if got := p.find(text).time; got.UTC().Format(time.RFC3339Nano) != want {
			t.Errorf("%s: got %v, want %s", text, got.UTC(), want)
		}
	}
}

// formats are ways to log (time, owner, verb, lock).
var formats = []string{
	`{"ts":%q,"owner":%q,"event":%q,"lock":%q}`,
	`time=%s owner=%s event=%s lock=%s`,
	`%s INFO c.e.Jobs - owner=%s event=%s lock='%s'`,
}

// randomLog returns the lines of a log in which jobs take turns on a few locks. If faulty is set,
// one release comes after the next grant, and proof holds the indexes of the lines that show this.
func randomLog(rng *rand.Rand, faulty bool) (lines []string, proof []int) {
	format := formats[rng.IntN(len(formats))]
	now := time.Date(2027, 3, 4, 1, 0, 0, 0, time.UTC)
	log := func(owner int, verb string, lock int) int {
		now = now.Add(time.Duration(1500+rng.IntN(3000)) * time.Millisecond)
		timestamp := now.Format(time.RFC3339Nano)
		line := fmt.Sprintf(format, timestamp, fmt.Sprint("job-", owner), verb, fmt.Sprint("db/", lock))
		lines = append(lines, line)
		return len(lines) - 1
	}

	const turns = 12
	fault := rng.IntN(turns)
	for turn := range turns {
		owner := turn % 5
		lock := rng.IntN(3)
		grant := log(owner, "granted", lock)
		if rng.IntN(3) == 0 {
			log(owner, "renewed", lock)
		}
		if faulty && turn == fault {
			nextGrant := log(owner+1, "granted", lock)
			lateRelease := log(owner, "released", lock)
			proof = []int{grant, nextGrant, lateRelease}
			owner++
		}
		log(owner, "released", lock)
	}
	return lines, proof
}

func TestRandomLogs(t *testing.T) {
	for seed := range uint64(300) {
		faulty := seed%2 == 0
		want := NoneFound
		if faulty {
			want = ProblemsFound
		}
		rng := rand.New(rand.NewPCG(seed, 1))
		lines, _ := randomLog(rng, faulty)
		if r := mustRun(t, strings.Join(lines, "\n")); r.Verdict != want {
			t.Fatalf("seed %d: want %s, got\n%s\n%s", seed, want, r, strings.Join(lines, "\n"))
		}
	}
}

// Dropping or rewording lines must not turn a clean log into a problem, and rewording one line of a
// fault must not make the log pass.
func TestMisreadLinesFailSafe(t *testing.T) {
	reword := strings.NewReplacer("granted", "nabbed", "released", "ceded")
	for seed := range uint64(100) {
		rng := rand.New(rand.NewPCG(seed, 2))
		lines, proof := randomLog(rng, true)
		i := proof[rng.IntN(len(proof))]
		lines[i] = reword.Replace(lines[i])
		if r := mustRun(t, strings.Join(lines, "\n")); r.Verdict == NoneFound {
			t.Fatalf("seed %d: all-clear for\n%s", seed, strings.Join(lines, "\n"))
		}

		lines, _ = randomLog(rng, false)
		i = rng.IntN(len(lines))
		lines = slices.Delete(lines, i, i+1)
		if r := mustRun(t, strings.Join(lines, "\n")); r.Verdict == ProblemsFound {
			t.Fatalf("seed %d: false alarm\n%s\n%s", seed, r, strings.Join(lines, "\n"))
		}
	}
}

func TestOtherLinesAreNotKept(t *testing.T) {
	p := newParser(Options{})
	r := &reader{times: newTimeParser(Options{})}
	log := strings.Repeat("01:00:00 GET /index.html 200\n", 5*orderSample) + "01:00:01 event=granted\n"
	if err := r.read(t.Context(), strings.NewReader(log), p.add); err != nil {
		t.Fatal(err)
	}
	if len(p.events) != 1 || len(p.sample) != maxSampleLines {
		t.Errorf("kept %d events and %d other lines", len(p.events), len(p.sample))
	}
}

func TestTooManyEventsIsInconclusive(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	lines, _ := randomLog(rng, false)
	defer func(limit int) { maxEvents = limit }(maxEvents)
	maxEvents = len(lines) - 1
	if r := mustRun(t, strings.Join(lines, "\n")); !r.hasDoubt(Truncated) {
		t.Errorf("got\n%s", r)
	}
}

func TestDeadlockAfterTooManyProblems(t *testing.T) {
	var log strings.Builder
	for i := range 2 * maxFindings {
		fmt.Fprintf(&log, "01:00:00 event=granted lock=L%d owner=a%d token=1\n", i/2, i%2)
	}
	log.WriteString("01:00:01 event=deadlock")
	r := mustRun(t, log.String())
	if r.Problems[maxFindings].Kind != Deadlock {
		t.Errorf("got\n%s", r)
	}
}

// Any input gets an error or a report that is safe to print.
func FuzzRun(f *testing.F) {
	logs, _ := filepath.Glob("testdata/captured/*.log")
	for _, name := range logs {
		text, _ := os.ReadFile(name)
		f.Add(string(text[:min(len(text), 700)]))
	}
	f.Add("01:00:00 event=granted owner=w\x1b]0;x\a lock=\u202ea\n01:00:05 event=granted owner=w2 lock=\u202ea\n")
	f.Add(`{"revision":"1","type":"EVENT_TYPE_DEADLOCK","lock":"\u001b"}`)
	f.Add(`{"op":["inspect",0,"L"],"result":{"holders":[["a"],[]]}}`)
	f.Add("time,event,lock,owner\n1804122000,granted,L,a\n")
	f.Add(`{"event":"granted","a":[1,{"owner":"\u001b"}],"ok":false}`)
	f.Fuzz(func(t *testing.T, text string) {
		r, err := run(t, Options{}, file{"log", text})
		if err != nil {
			return
		}
		oneLine := strings.ReplaceAll(r.String(), "\n", "")
		if strings.ContainsFunc(oneLine, escape.Hidden) {
			t.Errorf("unprintable report: %q", r)
		}
	})
}
