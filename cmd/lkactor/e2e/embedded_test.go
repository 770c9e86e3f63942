//go:build linux && integration

package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/testutil/envtest"
)

// This test compiles code, so it does not run in parallel with those that depend on timing.
func TestEmbeddedEngineGuide(t *testing.T) {
	sh := newShell(t)
	blocks := shellBlocks(sh, "docs/guides/embedding.md")
	wantBlocks(t, blocks, 4, 3)

	// The example is built first, because killing "go run" would leave it running.
	clone := newShell(t)
	clone.env = envtest.WithProxy()
	clone.dir = repositoryRoot
	build := "go build -C docs/examples -o " + filepath.Join(sh.dir, "daemon")
	clone.run(strings.Replace(blocks[0].script, "go run -C docs/examples", build, 1), 0, "")
	sh.start("./daemon -data data -listen $LKACTOR_SERVER").await("load started")

	// The history and the metrics follow the state after a short delay.
	for _, block := range blocks[1:] {
		sh.await(block.script, block.outputPattern())
	}
}
