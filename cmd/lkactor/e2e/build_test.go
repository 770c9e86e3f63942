//go:build linux && integration

package e2e

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// build compiles lkactor with the given flags of "go build", and returns the path of the program.
func build(t *testing.T, flags ...string) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "lkactor")
	args := slices.Concat([]string{"build", "-o", program}, flags, []string{".."})
	cmd := exec.Command("go", args...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", cmd, err, out)
	}
	return program
}

// buildNextRelease builds a program that supports one more cluster version. That version rejects
// the lock "retired".
func buildNextRelease(t *testing.T) string {
	t.Helper()
	const original = "../../../sequencer/machine/version.go"
	data, err := os.ReadFile(original)
	check(t, err)
	source := string(data)
	for after, insert := range map[string]string{
		"const ClusterVersion = ": "1 + ",
		"checkNewerRules(req *pb.Request) *pb.Error {": `
			if m.live.version == ClusterVersion && req.GetAcquire().GetLock() == "retired" {
				return request.Invalid("lock", "is retired")
			}`,
	} {
		if !strings.Contains(source, after) {
			t.Fatalf("%s does not contain %q", original, after)
		}
		source = strings.Replace(source, after, after+insert, 1)
	}
	patched, overlay := filepath.Join(t.TempDir(), "version.go"), filepath.Join(t.TempDir(), "overlay.json")
	check(t, os.WriteFile(patched, []byte(source), 0o666))
	data, err = json.Marshal(map[string]any{"Replace": map[string]string{original: patched}})
	check(t, err)
	check(t, os.WriteFile(overlay, data, 0o666))
	return build(t, "-overlay", overlay)
}
