//go:build linux && integration

package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/server/authfile"
	"github.com/leasekeeper/lkactor/sequencer/access"
)

// shellBlocks returns the shell code blocks of a document, with the ports 74xx replaced by free
// ports. It also sets LKACTOR_SERVER in sh to the port that replaces 7411.
func shellBlocks(sh *shell, document string, atLeast int) (blocks []string) {
	text, err := os.ReadFile("../../../" + document)
	check(sh.t, err)
	ports := map[string]string{}
	remap := func(port string) string {
		if ports[port] == "" {
			ports[port] = strings.TrimPrefix(freeAddress(), "127.0.0.1")
		}
		return ports[port]
	}
	sh.env = append(sh.env, "LKACTOR_SERVER=127.0.0.1"+remap(":7411"))
	rewrite := strings.NewReplacer("go run ./cmd/lkactor", "lkactor", "0.0.0.0", "127.0.0.1")
	for _, block := range strings.Split(rewrite.Replace(string(text)), "```sh\n")[1:] {
		block, _, _ = strings.Cut(block, "```")
		if !strings.HasPrefix(block, "go test") && !strings.HasPrefix(block, "go install") {
			blocks = append(blocks, regexp.MustCompile(`:74\d\d\b`).ReplaceAllStringFunc(block, remap))
		}
	}
	if len(blocks) < atLeast {
		sh.t.Fatalf("%s has only %d shell blocks", document, len(blocks))
	}
	return blocks
}

// runBlocks runs each block in a new shell. Servers run until the end of the test.
func runBlocks(sh *shell, blocks []string) {
	sh.program = "bash"
	for _, block := range blocks {
		if !strings.HasPrefix(block, "lkactor serve") {
			sh.t.Logf("%s%s", block, sh.run("set -o pipefail\n"+block, 0, "(?s).*"))
			continue
		}
		for _, flags := range strings.Split(block, "lkactor serve")[1:] {
			p := sh.start("lkactor serve --listen $LKACTOR_SERVER" + flags)
			p.await("serves locks")
			sh.t.Cleanup(p.stop)
		}
	}
}

func TestJobsDocument(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	runBlocks(sh, shellBlocks(sh, "docs/JOBS.md", 3))
}

func TestOperationsDocument(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	// The commands are not retried, so a busy machine must not cause an election between them.
	sh.env = append(sh.env, "LKACTOR_ELECTION_TIMEOUT=3s")
	survivor, _ := sh.serve("--data survivor.data")
	sh.run("lkactor run --lock a -- true", 0, "")
	survivor.stop()
	blocks := shellBlocks(sh, "docs/OPERATIONS.md", 12)
	runBlocks(sh, slices.DeleteFunc(blocks, regexp.MustCompile(`trial|scp|systemctl`).MatchString))
}

// The cluster in docs/OPERATIONS.md uses the default ports, so it needs a network of its own.
func TestOperationsDocumentCluster(t *testing.T) {
	if os.Getenv(inNamespace) == "" {
		rerunInNamespace(t)
		return
	}
	sh := newShell(t)
	sh.program = "bash"
	sh.env = append(sh.env, "LKACTOR_ELECTION_TIMEOUT=2s")
	sh.run("ip link set lo up", 0, "")
	var last *process
	for _, block := range codeBlocks(t, "docs/OPERATIONS.md", "sh") {
		if !strings.Contains(block, "trial") {
			continue
		}
		if !strings.HasPrefix(block, "(cd ") {
			t.Logf("%s%s", block, sh.run(block, 0, "(?s).*"))
			continue
		}
		for line := range strings.Lines(block) {
			// Without a subshell, the process is the server and ends with the test.
			last = sh.startScript(strings.Replace(strings.Trim(line, "()\n"), "&& env", "&& exec env", 1))
			last.await("serves locks")
		}
	}
	last.await(`reloaded files="--cluster-ca`)
	const asAdmin = ". trial/admin/client.env; "
	sh.await(asAdmin+"lkactor cluster status", `^NAME.*\n([abd] +\S+ +(leader|follower).*\n){3}$`)
	sh.await(asAdmin+"lkactor run --api-key-file etl.key --lock exports/a -- printenv LKACTOR_TOKEN", `^\d{16}\n`)
}

func TestReadme(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	docs, err := filepath.Abs("../../../docs")
	check(t, err)
	check(t, os.Symlink(docs, filepath.Join(sh.dir, "docs")))
	runBlocks(sh, shellBlocks(sh, "README.md", 3))
}

// Each response in docs/CURL.md must contain the JSON that follows its call after "#>".
func TestCurlDocument(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	blocks := shellBlocks(sh, "docs/CURL.md", 5)
	runBlocks(sh, blocks[:1])
	script := strings.Join(blocks[1:], "")
	var documented strings.Builder
	for line := range strings.Lines(script) {
		if text, ok := strings.CutPrefix(line, "#>"); ok {
			documented.WriteString(text)
		}
	}
	wants := json.NewDecoder(strings.NewReader(documented.String()))
	responses := json.NewDecoder(strings.NewReader(sh.run(script, 0, "(?s).+")))
	for wants.More() || responses.More() {
		var got, want any
		check(t, errors.Join(responses.Decode(&got), wants.Decode(&want)))
		if !containsJSON(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}

// containsJSON reports whether got equals want, apart from extra fields in non-empty objects.
func containsJSON(got, want any) bool {
	switch want := want.(type) {
	case map[string]any:
		object, ok := got.(map[string]any)
		for key, value := range want {
			ok = ok && containsJSON(object[key], value)
		}
		return ok && (len(want) > 0 || len(object) == 0)
	case []any:
		list, ok := got.([]any)
		return ok && slices.EqualFunc(list, want, containsJSON)
	}
	return got == want
}

func TestAccessDocument(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	runBlocks(sh, shellBlocks(sh, "docs/ACCESS.md", 3))

	text, err := os.ReadFile("../../../docs/ACCESS.md")
	check(t, err)
	_, example, _ := strings.Cut(string(text), "```yaml\n")
	example, _, _ = strings.Cut(example, "```")
	_, err = authfile.Parse([]byte(example))
	check(t, err)

	a, b := access.UserQuota(), access.EngineQuota()
	for name, defaults := range map[string][2]int{
		"sessions": {a.Sessions, b.Sessions}, "leases": {a.Leases, b.Leases}, "watches": {a.Watches, b.Watches},
		"leases_per_session": {a.LeasesPerSession, b.LeasesPerSession}, "in_flight": {a.InFlight, b.InFlight},
		"stored_bytes": {a.StoredBytes, b.StoredBytes},
	} {
		row := fmt.Sprintf("| `%s` | %d | %d |", name, defaults[0], defaults[1])
		if !strings.Contains(strings.ReplaceAll(string(text), ",", ""), row) {
			t.Errorf("the document has no row %s", row)
		}
	}
}
