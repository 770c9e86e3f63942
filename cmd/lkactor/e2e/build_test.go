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
	if slices.Contains(flags, "-race") {
		cmd.Env = append(os.Environ(), "CGO_ENABLED=1")
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", cmd, err, out)
	}
	return program
}

// These locate the constant ClusterVersion.
const (
	machineDir    = "../../../sequencer/machine/"
	versionFile   = machineDir + "version.go"
	versionMarker = "const ClusterVersion = "
)

// buildWithFiles builds a program in which each key of files is replaced by the file in its value.
func buildWithFiles(t *testing.T, files map[string]string) string {
	t.Helper()
	data, err := json.Marshal(map[string]any{"Replace": files})
	check(t, err)
	overlay := filepath.Join(t.TempDir(), "overlay.json")
	check(t, os.WriteFile(overlay, data, 0o666))
	return build(t, "-overlay", overlay)
}

// buildNextRelease builds a program that supports one more cluster version. That version rejects
// the lock "retired".
func buildNextRelease(t *testing.T) string {
	t.Helper()
	const applyRequest = "applyRequest(req *pb.Request, newSessionID string) *pb.Response {"
	const newRule = `
		if m.live.version == ClusterVersion && req.GetAcquire().GetLock() == "retired" {
			return request.Invalid("lock", "is retired").Response()
		}`
	return buildWithFiles(t, map[string]string{
		versionFile:            copyWithInsertion(t, versionFile, versionMarker, "1 + "),
		machineDir + "live.go": copyWithInsertion(t, machineDir+"live.go", applyRequest, newRule),
	})
}

// copyWithInsertion returns the path of a copy of a file in which text follows the first marker.
func copyWithInsertion(t *testing.T, path, marker, text string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	check(t, err)
	before, after, found := strings.Cut(string(data), marker)
	if !found {
		t.Fatalf("%s does not contain %q", path, marker)
	}
	patched := filepath.Join(t.TempDir(), filepath.Base(path))
	check(t, os.WriteFile(patched, []byte(before+marker+text+after), 0o666))
	return patched
}
