package command

import (
	"os"
	"strings"
	"testing"
)

const twoLocksLog = `[["acquire",0,"a","L",5], ["acquire",1,"b","M",5], ["acquire",2,"a","M",9],
["write",7,"M","k","v",2], ["write",8,"M","k","w",1]]`

func TestExplainFilters(t *testing.T) {
	const onL, onM, write, stale = "a holds token 1", "b holds token 1", "write by a", "stale write by b"
	for _, test := range []struct {
		args         string
		want, absent []string
	}{
		{"--lock L", []string{"L: granted", "2 events, 1 client, 1 lock"}, []string{"M:"}},
		{"--client b", []string{`granted to "b"`, "stale write to"}, []string{`granted to "a"`}},
		{"--from 6 --to 7", []string{"expired", "from 6 to 7"}, []string{"queued", "stale write to"}},
		{"--problems", []string{"stale write to", "First stale write: #5 at 8"}, []string{"granted to"}},
		{"--json --problems", []string{`{"event":"stale_write","operation":5,"at":8,"lock":"M"`}, []string{"First"}},
		{"--format svg", []string{"<svg", onL, onM, write, stale}, nil},
		{"--format svg --lock M", []string{onM, write}, []string{onL}},
		{"--format svg --to 4", []string{onL, onM}, []string{write}},
		{"--format svg --from 7", []string{"a holds token 2", write}, []string{onL, onM}},
		{"--format html --title a<b>", []string{"<title>Timeline: a&lt;b&gt;</title>", onL}, nil},
	} {
		code, stdout, stderr := invoke(t, strings.Fields("explain - "+test.args), strings.NewReader(twoLocksLog))
		if code != 0 || stderr != "" {
			t.Errorf("%s: exit code %d, stderr %q", test.args, code, stderr)
		}
		for _, text := range test.want {
			if !strings.Contains(stdout, text) {
				t.Errorf("%s: missing %q in\n%.2000s", test.args, text, stdout)
			}
		}
		for _, text := range test.absent {
			if strings.Contains(stdout, text) {
				t.Errorf("%s: unexpected %q", test.args, text)
			}
		}
	}
}

func TestExplainOutputFile(t *testing.T) {
	chdirWithFiles(t, map[string]string{"log": twoLocksLog, "cut": twoLocksLog[:40], "kept.svg": "old"})
	for _, test := range []struct{ args, file, prefix string }{
		{"log -o out.svg", "out.svg", "<svg"},
		{"log -o OUT.HTML", "OUT.HTML", "<!doctype html>"},
		{"log -o out.txt", "out.txt", "     0  #1"},
		{"log -o text.svg --format text", "text.svg", "     0  #1"},
		{"cut -o kept.svg", "kept.svg", "old"},
	} {
		_, stdout, stderr := invoke(t, strings.Fields("explain "+test.args), nil)
		if text, _ := os.ReadFile(test.file); stdout != "" || !strings.HasPrefix(string(text), test.prefix) {
			t.Errorf("%s: file %.40q, stdout %.40q, stderr %q", test.args, text, stdout, stderr)
		}
	}
}

func TestExplainErrors(t *testing.T) {
	for _, test := range []struct {
		args, stdin string
		code        int
		want        string
	}{
		{"--from 99", twoLocksLog, 0, "no event matches"},
		{"--format svg --from 99", twoLocksLog, 1, "nothing to draw"},
		{"--format svg", `[["repeat",0,101,0,["acquire","c{i}","L{i}",5]]]`, 1, "Select a part with --lock"},
		{"-o no/such/out.svg", twoLocksLog, ExitUnwritten, "no such file"},
		{"--format lines", twoLocksLog, 64, "must be text, html or svg"},
		{"--format svg --json", twoLocksLog, 64, "cannot be combined"},
		{"--from noon", twoLocksLog, 64, "must be an integer or a time"},
		{"--to 2026-03-01T02:00:00Z", twoLocksLog, 64, "must be integers"},
		{"extra", twoLocksLog, 64, "one FILE"},
		{"", "", 65, "stdin:1: the log is empty"},
		{"", "[ ]", 65, "stdin:1: the log has no operations"},
		{"", "\x7fELF\x00", 65, "stdin:1: not a plain log"},
		{"", "01:00:00 acquired lock\n", 65, "use 'lkactor check'"},
		{"", twoLocksLog[:85], 65, "stdin:2:"},
	} {
		code, stdout, stderr := invoke(t, strings.Fields("explain - "+test.args), strings.NewReader(test.stdin))
		if code != test.code || !strings.Contains(stderr, test.want) || strings.Contains(stdout, "deadlocks") {
			t.Errorf("%s: exit code %d, want %d and %q:\n%s%s", test.args, code, test.code, test.want, stdout, stderr)
		}
	}
}
