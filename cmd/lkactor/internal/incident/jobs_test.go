package incident

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

func runJobs(t *testing.T, args ...string) (string, error) {
	var out strings.Builder
	cmd := NewJobs()
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	cmd.SetArgs(append([]string{"--zone=UTC"}, args...))
	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}

func TestJobs(t *testing.T) {
	r := newRecorder(t)
	r.begin("export/1", "L")
	r.finish("export/1", failed, 0)
	r.begin("export/2", "L")
	r.finish("export/2", succeeded, 0)
	r.begin("evil\x1b[2J\nname", "L")
	r.finish("evil\x1b[2J\nname", panicked, 0)
	r.member.EndFile()
	files, _ := filepath.Glob(filepath.Join(r.dir, "history-*"))

	for _, c := range []struct{ args, want []string }{
		{[]string{r.dir}, []string{"failing", "panicked\nexport ", "recovered", "3 runs since", "the history ends at"}},
		{[]string{files[0], "EXP"}, []string{`Runs of "export"`, "succeeded\n", "failed with exit code 3\n"}},
		{[]string{"exp", r.dir, "--json"}, []string{`"health":"JOB_HEALTH_RECOVERED"`, `"runs":[{`}},
		{[]string{r.dir, "--zone=Asia/Tokyo"}, []string{"since 2026-03-01 12:00:00", "ends at 2026-03-01 12:00:0"}},
		{[]string{r.dir, "--zone=Asia/Tokyo", "--json"}, []string{"ends at 2026-03-01 12:00:0"}},
		{[]string{r.dir, "evil"}, []string{"panicked"}},
		{[]string{r.dir, "--from=2026-03-01 03:00:03"}, []string{"1 run since 2026-03-01 03:00:03"}},
	} {
		out, err := runJobs(t, c.args...)
		lacks := func(want string) bool { return !strings.Contains(out, want) }
		if err != nil || slices.ContainsFunc(c.want, lacks) || strings.Contains(out, "\x1b") || !lacks("\nname") {
			t.Errorf("jobs %q: %v, want %q in\n%s", c.args, err, c.want, out)
		}
	}
	if _, err := runJobs(t, r.dir, "missing"); cli.ExitCode(err) != cli.ExitFailed {
		t.Errorf("a name that matches nothing: %v", err)
	}
	if _, err := runJobs(t, r.dir, "--from=7"); cli.ExitCode(err) != cli.ExitUsage {
		t.Errorf("the time of a plain log: %v", err)
	}
}

func TestJobNamedAfterAProgramIsText(t *testing.T) {
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if logs, text := splitJobsArgs(NewJobs(), []string{program}); len(logs) > 0 || text != program {
		t.Errorf("got the logs %q and the text %q", logs, text)
	}
}
