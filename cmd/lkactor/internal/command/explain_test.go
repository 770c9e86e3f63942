package command

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"strings"
	"testing"
)

const incidentStory = `     0  #1    "exports/daily": granted to "etl-a" at once: token 1 until 30
     5  #2    "exports/daily": "etl-b" queued at position 1, waiting for "etl-a" (token 1 until 30)
     8  #3    "exports/daily": "etl-c" queued at position 2, right behind "etl-b", which waits, too
    20  #4    "exports/daily": write of "part-1" under token 1 of "etl-a" accepted, with the value "a:rows 1-100"
    30  #5    "exports/daily": token 1 of "etl-a" lapsed after 30 s
    30  #5    "exports/daily": handed over to "etl-b": token 2 until 50, after 25 s in the queue, because token 1 of "etl-a" lapsed at 30
    30  #5    "exports/daily": renew by "etl-a" refused, not holder: token 1 of "etl-a" lapsed at 30
    31  #6    "exports/daily": write of "part-1" under token 2 of "etl-b" accepted, with the value "b:rows 1-100"
    32  #7    "exports/daily": write of "part-1" under token 1 of "etl-a" refused as stale: a write under token 2 of "etl-b" was accepted at 31 (#6)
    50  #8    "exports/daily": token 2 of "etl-b" lapsed after 20 s (noticed at 55 by the inspect)
    50  #8    "exports/daily": handed over to "etl-c": token 3 until 65, after 42 s in the queue, because token 2 of "etl-b" lapsed at 50 (noticed at 55 by the inspect)
    55  #8    "exports/daily": inspected: held by "etl-c" (token 3 until 65)
    56  #9    "exports/daily": read of "part-1" gives "b:rows 1-100"
`

const incidentSummary = `9 operations by 3 clients on 1 lock, from 0 to 56
hand-overs: 2, leases that ran out: 2, refusals: 2, deadlocks: 0
TROUBLE: late write refused (1), first #7 at 32
  write of "part-1" under token 1 of "etl-a" refused as stale: a write under token 2 of "etl-b" was accepted at 31 (#6)
`

// The summary comes first, and then what was asked for.
func TestExplain(t *testing.T) {
	rows := strings.SplitAfter(incidentStory, "\n")
	quiet := func(operations string) string {
		return operations + "\nhand-overs: 0, leases that ran out: 0, refusals: 0, deadlocks: 0\nno trouble found\n\n"
	}
	const usage = "\nRun 'lkactor explain --help' for what it takes.\n"
	const nothing = "lkactor: nothing to tell: the log has no event that fits what was chosen\n"
	check(t, []invocation{
		{"the incident", "explain " + incident, "", 0, incidentSummary + "\n" + incidentStory, ""},
		{"trouble", "explain --trouble " + incident, "", 0, incidentSummary + "\n" + rows[8], ""},
		{"of one client", "explain --client etl-a --to 20 " + incident, "", 0, quiet("2 operations by 1 client on 1 lock, from 0 to 20") + rows[0] + rows[3], ""},
		{"no trouble", "explain --trouble --to 20 " + incident, "", 0, strings.TrimSuffix(quiet("4 operations by 3 clients on 1 lock, from 0 to 20"), "\n"), ""},
		{"nothing", "explain --from 57 " + incident, "", 0, "", nothing},
		{"an empty log", "explain -", "[]", 0, "", nothing},
		{"a wrong answer", "explain --trouble --format lines -", `{"op":["acquire",0,"a","L",5],"result":["granted",2,5]}`, 0,
			"1 operation by 1 client on 1 lock, from 0 to 0\nhand-overs: 0, leases that ran out: 0, refusals: 0, deadlocks: 0\n" +
				"TROUBLE: answer of production that is wrong (1), first #1 at 0\n  production answered the acquire with [\"granted\",2,5]; right is [\"granted\",1,5]\n\n" +
				"     0  #1    \"L\": production answered the acquire with [\"granted\",2,5]; right is [\"granted\",1,5]\n", ""},
		{"right answers", "explain --trouble --format lines -", `{"op":["inspect",0,"L"],"result":{"queue": [], "holders": []}}`, 0,
			strings.TrimSuffix(quiet("1 operation by 0 clients on 1 lock, from 0 to 0"), "\n"), ""},
		{"no lock", "explain --lock= " + incident, "", 2, "", "lkactor: --lock: no name is empty; leave the flag out for all of them" + usage},
		{"no instant", "explain --from noon " + incident, "", 2, "",
			"lkactor: invalid argument \"noon\" for \"--from\" flag: \"noon\" is neither an instant as it stands in the log nor a time like 2026-03-01T02:00:00Z" + usage},
		{"a time of a plain log", "explain --from 2026-03-01T02:00:00Z " + incident, "", 2, "", "lkactor: --from and --to are whole seconds here: the log has no times of day" + usage},
		{"answers in no file", "replay " + incident + " --expect=", "", 64, "", "lkactor: --expect: no file is named that\nRun 'lkactor replay --help' for what it takes.\n"},
		{"a byte order mark", "explain -", "\xef\xbb\xbf[]", 2, "", "stdin:1:1: expected a JSON array of operations, found byte 0xef, as of a byte order mark (that of UTF-8: save the file without one)\n"},
		{"no log", "explain -", `[["acquire",0,"a","L",5],`, 2, quiet("1 operation by 1 client on 1 lock, from 0 to 0") + `     0  #1    "L": granted to "a" at once: token 1 until 5` + "\n",
			"stdin:1:26: expected an operation after ',', found the end of the input\n"},
		{"no file", "explain no/such.json", "", 2, "", "lkactor: cannot read no/such.json: no such file or directory\n"},
	})
}

// What follows from a wrong answer of production is not trouble of its own: this service gave one token twice, and showed it later.
func TestExplainOneFaultOnce(t *testing.T) {
	code, stdout, _ := invoke(t, []string{"explain", "--trouble", "../../../../docs/examples/incidents/one-token-twice.ndjson"}, nil)
	if code != 0 || !strings.Contains(stdout, "TROUBLE: answer of production that is wrong (1), first #3 at 60\n") {
		t.Errorf("exit code %d, stdout\n%s", code, stdout)
	}
}

// A deadlock concerns everybody on its cycles, and is told to each of them.
func TestExplainOfADeadlockByClient(t *testing.T) {
	log := `[["acquire",0,"H","L",100],["acquire",1,"Z","M",100],["acquire",2,"Y","L",100],["acquire",3,"H","M",100],["acquire",4,"Z","L",100]]`
	for client, rounds := range map[string]int{"H": 2, "Z": 2, "Y": 1} {
		code, stdout, stderr := invoke(t, []string{"explain", "--client", client, "-"}, strings.NewReader(log))
		if code != 0 || stderr != "" || strings.Count(stdout, `"L": deadlock: the acquire by "Z" closes`) != rounds {
			t.Errorf("of %s: exit code %d, stderr %q, stdout\n%s", client, code, stderr, stdout)
		}
	}
}

func TestExplainAsJSON(t *testing.T) {
	code, stdout, stderr := invoke(t, []string{"explain", "--json", "--lock", "exports/daily", incident}, nil)
	if code != 0 || stderr != "" {
		t.Fatalf("exit code %d, stderr %q", code, stderr)
	}
	lines := strings.Split(strings.TrimSuffix(stdout, "\n"), "\n")
	if want := strings.Count(incidentStory, "\n"); len(lines) != want {
		t.Fatalf("%d lines, want %d", len(lines), want)
	}
	for _, line := range lines {
		var e struct {
			Event, Lock string
			Operation   int
		}
		if err := json.Unmarshal([]byte(line), &e); err != nil || e.Event == "" || e.Lock != "exports/daily" || e.Operation < 1 {
			t.Errorf("%s: %+v, %v", line, e, err)
		}
	}
}

func TestExplainToAFullDisk(t *testing.T) {
	reader, closed, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	reader.Close()
	defer closed.Close()
	var stderr bytes.Buffer
	if code := Run(context.Background(), []string{"explain", incident}, nil, closed, &stderr); code != ExitUnwritten || !strings.HasPrefix(stderr.String(), "lkactor: cannot write the output: ") {
		t.Errorf("exit code %d, stderr %q", code, stderr.String())
	}
}

func TestExplainInterrupted(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	var stdout, stderr bytes.Buffer
	if code := Run(ctx, []string{"explain", incident}, nil, &stdout, &stderr); code != 130 || stderr.String() != "lkactor: interrupted; operations gone through: 0\n" {
		t.Errorf("exit code %d, stderr %q", code, stderr.String())
	}
}
