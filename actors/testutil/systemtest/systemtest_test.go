package systemtest_test

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/leasekeeper/lkactor/actors/testutil/logtest"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

func TestBubbleSurvivesADeadLetterInItsLastCleanup(t *testing.T) {
	var log logtest.Buffer
	synctest.Test(t, func(t *testing.T) {
		system := systemtest.New(t, systemtest.Logger(slog.New(slog.NewTextHandler(&log, nil))))
		t.Cleanup(func() { go system.Root.Send(system.NewLocalPID("missing"), "late") })
	})
	if !strings.Contains(log.String(), "[DeadLetter]") {
		t.Errorf("the log has no dead letter:\n%s", log.String())
	}
}
