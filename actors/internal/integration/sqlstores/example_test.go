//go:build integration

package sqlstores

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The example of package sqlfence cannot run in the main module, which has no database driver. This
// test turns the example into a program.
func TestGuardExample(t *testing.T) {
	h := newHarness(t, postgres)
	source, err := os.ReadFile("../../../fence/sqlfence/example_test.go")
	h.check(err)
	program := filepath.Join(t.TempDir(), "main.go")
	toProgram := strings.NewReplacer(
		"package sqlfence_test", `package main; import _ "github.com/jackc/pgx/v5/stdlib"`,
		"func ExampleFence_Guard", "func main",
		"postgres://localhost/shop", h.dsn(h.location),
	)
	text := toProgram.Replace(string(source))
	h.check(os.WriteFile(program, []byte(text), 0o666))
	h.exec(`DROP TABLE IF EXISTS lkactor_fence, export;
		CREATE TABLE export (day date, total int); INSERT INTO export VALUES ('2026-03-01', 0)`)
	run := func(wantOutput, wantTotal string) {
		t.Helper()
		out, err := exec.Command("go", "run", program).CombinedOutput()
		if err != nil || !strings.Contains(string(out), wantOutput) {
			t.Fatalf("got %v, want output %q:\n%s", err, wantOutput, out)
		}
		if got := h.query("SELECT total FROM export"); got != wantTotal {
			t.Errorf("the total is %s, want %s", got, wantTotal)
		}
	}
	run("", "1042")

	h.exec("UPDATE export SET total = 0")
	h.check(h.fence.Guard(h.ctx, "exports/daily", 8, noop))
	run("another job has taken over", "0")
}
