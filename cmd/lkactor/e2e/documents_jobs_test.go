//go:build linux && integration

package e2e

import (
	"testing"
)

// The first block with --latest depends on pauses. TestGuideRollsBack runs the others.
func TestSkippingGuide(t *testing.T) { runGuide(t, "skipping", "--latest", 4, 2) }

// TestRecipesPage runs the later blocks.
func TestWaitingGuide(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	blocks := shellBlocks(sh, "docs/guides/waiting.md")
	blocks = blocks[:blockWith(t, blocks, "pool set")]
	wantBlocks(t, blocks, 2, 1)
	runBlocks(sh, blocks)
}
