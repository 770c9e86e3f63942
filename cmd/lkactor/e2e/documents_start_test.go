//go:build linux && integration

package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/testutil/envtest"
)

func TestReadme(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	docs, err := filepath.Abs(filepath.Join(repositoryRoot, "docs"))
	check(t, err)
	check(t, os.Symlink(docs, filepath.Join(sh.dir, "docs")))
	blocks := without(shellBlocks(sh, "README.md"), "^go test")
	wantBlocks(t, blocks, 3, 1)

	// The README shows what replay prints on a terminal.
	replay := blocks[blockWith(t, blocks, "lkactor replay")]
	onTerminal := strings.ReplaceAll(replay.output, "\n", "\r\n")
	sh.converse(replay.script, "^"+regexp.QuoteMeta(onTerminal)+"finished", "")
	runBlocks(sh, without(blocks, "lkactor replay"))
}

// This test compiles code, so it does not run in parallel with those that depend on timing.
func TestInstallation(t *testing.T) {
	blocks := parseBlocks(readDocument(t, "docs/start/tutorial.md"))
	script := func(text string) string { return blocks[blockWith(t, blocks, text)].script }
	root, err := filepath.Abs(repositoryRoot)
	check(t, err)

	clone := newShell(t)
	clone.env = append(clone.env, "GOBIN="+clone.dir, "PATH="+clone.dir+":"+os.Getenv("PATH"))
	clone.dir = root
	clone.run(script("go install ./")+`test -x "$GOBIN/lkactor"`, 0, "")
	clone.run("lkactor --version", 0, `^lkactor \S+`)

	module := newShell(t)
	module.env = envtest.WithProxy()
	module.write("go.sum", readDocument(t, "go.sum")) // so that Go needs no checksum database
	module.write("main.go", codeBlocks(t, "docs/guides/go.md", "go")[0])
	module.run(strings.Replace(script("/path/to/the/clone"), "/path/to/the/clone", root, 1), 0, "")
	module.run("go run main.go", 0, `exporting with token \d{16}\n`)
}

func TestTutorial(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	blocks := without(shellBlocks(sh, "docs/start/tutorial.md"), "^go ") // see TestInstallation
	wantBlocks(t, blocks, 6, 5)

	// On a busy machine, the second job could need more than five seconds to join the queue. The
	// first job therefore runs until the second has reported its position.
	const sleep = "-- sleep 6"
	const awaitSecond = "-- sh -c 'until grep -qs held second.out; do sleep 0.1; done'"
	queue := &blocks[blockWith(t, blocks, sleep)]
	queue.script = strings.Replace(queue.script, sleep, awaitSecond, 1)
	queue.script = strings.TrimSpace(queue.script) + " 2>&1 | tee second.out"
	runBlocks(sh, blocks)
}
