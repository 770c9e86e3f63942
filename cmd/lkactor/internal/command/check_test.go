package command

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"strings"
	"testing"
)

const (
	firstWorkerLog  = "2027-03-04 01:00:00 acquired lock db/1\n2027-03-04 01:00:20 released lock db/1\n"
	secondWorkerLog = "2027-03-04T01:00:05Z acquired lock db/1\n2027-03-04T01:00:09Z released lock db/1\n"
)

// chdirWithFiles changes to a new directory that contains the given files.
func chdirWithFiles(t *testing.T, files map[string]string) {
	t.Chdir(t.TempDir())
	for name, text := range files {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestCheckExitCodes(t *testing.T) {
	chdirWithFiles(t, map[string]string{
		"a.log": firstWorkerLog, "b.log": secondWorkerLog, "empty.log": "", "binary.log": "text\n\x00\x01",
		"hostile.log": strings.ReplaceAll(secondWorkerLog, "acquired", "w\x1b]0;x\a\u202e nabbed"),
		"plain.json":  `[["acquire",0,"a","L",5],["acquire",0,"b","L",5]]`,
		"right.json":  `[["granted",1,5],["queued",1]]`, "wrong.json": `[["granted",1,6],["queued",1]]`,
	})
	for _, test := range []struct {
		args string
		code int
		want string
	}{
		{"a.log b.log --zone Europe/Berlin", 0, "Locks:  db/1\nOwners: a.log, b.log\n\nNo problems found.\n"},
		{"a.log b.log", 2, "may be in different zones"},
		{"a.log b.log --zone UTC", 1, "PROBLEM: two holders on db/1"},
		{"a.log b.log --zone UTC --skew 1m", 2, "DOUBT: two holders on db/1"},
		{"a.log - --zone UTC", 1, "stdin:1: 2027-03-04T01:00:05Z"},
		{"a.log", 2, "Inconclusive"},
		{"hostile.log", 2, `\x1b]0;x\a\u202e`},
		{"plain.json --expect right.json", 0, "No problems found."},
		{"plain.json --expect wrong.json", 1, `Recorded ["granted",1,6], expected ["granted",1,5].`},
		{"plain.json", 2, "--expect FILE"},
		{"", 64, "at least 1 arg"},
		{"a.log --fifo", 64, "unknown flag"},
		{"a.log --map lock", 64, "NAME=SOURCE"},
		{"a.log --zone Atlantis", 64, "Europe/Berlin"},
		{"a.log --skew -1s", 64, "--skew: must not be negative"},
		{"plain.json right.json", 64, "--expect"},
		{"a.log b.log empty.log", 65, "empty.log:1: the log is empty"},
		{"a.log b.log binary.log", 65, "binary.log:2: binary data"},
		{"missing.log", 65, "missing.log: no such file"},
		{".", 65, "is a directory"},
	} {
		code, stdout, stderr := invoke(t, strings.Fields("check "+test.args), strings.NewReader(secondWorkerLog))
		output := stdout + stderr
		if code != test.code || !strings.Contains(output, test.want) || strings.ContainsAny(output, "\x1b\a\u202e") {
			t.Errorf("%s: exit code %d, want %d and %q:\n%s", test.args, code, test.code, test.want, output)
		}
		if code >= 64 && stdout != "" {
			t.Errorf("%s: printed a report despite an error:\n%s", test.args, stdout)
		}
	}
}

func TestCheckJSON(t *testing.T) {
	chdirWithFiles(t, map[string]string{"a.log": firstWorkerLog, "b.log": secondWorkerLog})
	code, stdout, _ := invoke(t, []string{"check", "--json", "--zone=UTC", "a.log", "b.log"}, nil)
	var report struct {
		Verdict       string
		Locks, Owners []string
		Problems      []struct {
			Kind  string
			Lines []struct{ File string }
		}
	}
	if err := json.Unmarshal([]byte(stdout), &report); err != nil {
		t.Fatal(err)
	}
	if code != 1 || report.Verdict != "problems_found" || len(report.Locks) != 1 || len(report.Owners) != 2 ||
		report.Problems[0].Kind != "two_holders" || report.Problems[0].Lines[1].File != "b.log" {
		t.Errorf("exit code %d: %s", code, stdout)
	}
}

func TestIncidentCommandsInterrupted(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, args := range [][]string{{"check", incident}, {"check", "check_test.go"}, {"explain", incident}} {
		var stdout strings.Builder
		if code := Run(ctx, args, nil, &stdout, io.Discard); code != ExitInterrupted || stdout.Len() > 0 {
			t.Errorf("%q: exit code %d, stdout %q", args, code, &stdout)
		}
	}
}

func TestIncidentCommandsHelp(t *testing.T) {
	for _, name := range []string{"check", "explain"} {
		_, help, _ := invoke(t, []string{name, "--help"}, nil)
		if !strings.Contains(help, "Examples:\n  lkactor "+name) {
			t.Errorf("%s has no examples", name)
		}
		for line := range strings.SplitSeq(help, "\n") {
			if len(line) > 80 {
				t.Errorf("%s: line is longer than 80 columns: %s", name, line)
			}
		}
	}
}

func TestReplacedCommandsAreGone(t *testing.T) {
	for _, args := range [][]string{{"timeline", incident}, {"replay", incident, "--expect", incident}} {
		if code, _, stderr := invoke(t, args, nil); code == 0 || !strings.Contains(stderr, "unknown") {
			t.Errorf("%q: exit code %d, stderr %q", args, code, stderr)
		}
	}
}
