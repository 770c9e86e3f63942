//go:build integration

package sqlstores

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// runExample runs an example of package sqlfence as a program. The examples cannot run in the main
// module, which has no database driver.
func (h *harness) runExample(name, wantOutput string) {
	h.Helper()
	source, err := os.ReadFile("../../../fence/sqlfence/example_test.go")
	h.check(err)
	program := filepath.Join(h.TempDir(), "main.go")
	toProgram := strings.NewReplacer(
		"package sqlfence_test", `package main; import _ "github.com/jackc/pgx/v5/stdlib"`,
		"func "+name+"()", "func main()",
		"postgres://localhost/shop", h.dsn(h.location),
	)
	text := toProgram.Replace(string(source))
	h.check(os.WriteFile(program, []byte(text), 0o666))
	out, err := exec.Command("go", "run", program).CombinedOutput()
	if err != nil || !strings.Contains(string(out), wantOutput) {
		h.Fatalf("got %v, want output %q:\n%s", err, wantOutput, out)
	}
}

func TestGuardExample(t *testing.T) {
	h := newHarness(t, postgres)
	h.exec(`DROP TABLE IF EXISTS lkactor_fence, export;
		CREATE TABLE export (day date, total int); INSERT INTO export VALUES ('2026-03-01', 0)`)
	run := func(wantOutput, wantTotal string) {
		t.Helper()
		h.runExample("ExampleFence_Guard", wantOutput)
		if got := h.query("SELECT total FROM export"); got != wantTotal {
			t.Errorf("the total is %s, want %s", got, wantTotal)
		}
	}
	run("", "1042")

	h.exec("UPDATE export SET total = 0")
	h.check(h.fence.Guard(h.ctx, "exports/daily", 8, noop))
	run("another job has taken over", "0")
}

func TestGuardAllExample(t *testing.T) {
	h := newHarness(t, postgres)
	h.exec(`DROP TABLE IF EXISTS lkactor_fence, account;
		CREATE TABLE account (id int, balance int); INSERT INTO account VALUES (1, 100), (2, 100)`)
	h.runExample("ExampleFence_GuardAll", "")
	h.check(h.fence.Guard(h.ctx, "accounts/2", 4, noop))
	h.runExample("ExampleFence_GuardAll", "another job has taken over accounts/2")
	if got := h.query("SELECT string_agg(balance::text, ' ' ORDER BY id) FROM account"); got != "90 110" {
		t.Errorf("the balances are %s, want 90 110", got)
	}
}
