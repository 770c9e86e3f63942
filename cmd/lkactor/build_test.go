//go:build linux && integration

package main

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// build compiles lkactor with the given flags of "go build", and returns the path of the program.
func build(t *testing.T, flags ...string) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "lkactor")
	cmd := exec.Command("go", append([]string{"build", "-o", program}, flags...)...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", cmd, err, out)
	}
	return program
}
