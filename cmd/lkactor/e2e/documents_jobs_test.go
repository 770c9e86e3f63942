//go:build linux && integration

package e2e

import (
	"testing"
)

// The first block with --latest depends on pauses. TestGuideRollsBack runs the others.
func TestSkippingGuide(t *testing.T) { runGuide(t, "skipping", "--latest", 4, 2) }

func TestWaitingGuide(t *testing.T) { runGuide(t, "waiting", "", 2, 1) }
