//go:build integration

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/testutil/sqltest"
)

func TestLateWrite(t *testing.T) {
	binary := filepath.Join(t.TempDir(), "fenced")
	if out, err := exec.Command("go", "build", "-o", binary, ".").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	server, err := sqltest.Postgres()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := server.Stop(); err != nil {
			t.Error(err)
		}
	})
	begin := []string{
		"A holds exports/daily with token $A",
		"A is frozen",
		"B holds exports/daily with token $B",
		"B has written 3 rows",
		"A resumes",
	}
	for _, c := range []struct {
		name string
		args []string
		end  []string
	}{
		{"fenced", nil, []string{
			"A is rejected: token $A is older than token $B",
			"the table:",
			"  part 1 by B with token $B",
			"  part 2 by B with token $B",
			"  part 3 by B with token $B",
		}},
		{"unfenced", []string{"-unfenced"}, []string{
			"A has written 3 rows",
			"the table:",
			"  part 1 by A with token $A",
			"  part 2 by A with token $A",
			"  part 3 by A with token $A",
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			dsn := sqltest.PostgresDSN(server.Addr)
			cmd := exec.Command(binary, append(c.args, "-dsn", dsn)...)
			cmd.Stderr = os.Stderr
			out, err := cmd.Output()
			if err != nil {
				t.Error(err)
			}
			tokens := regexp.MustCompile(`\d{16}`).FindAllString(string(out), 2)
			if len(tokens) != 2 || tokens[0] >= tokens[1] {
				t.Fatalf("want two increasing tokens above the floor in\n%s", out)
			}
			want := strings.Join(slices.Concat(begin, c.end), "\n") + "\n"
			want = strings.NewReplacer("$A", tokens[0], "$B", tokens[1]).Replace(want)
			if string(out) != want {
				t.Errorf("got\n%s\nwant\n%s", out, want)
			}
		})
	}
}
