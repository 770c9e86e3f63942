package serve

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
)

func TestLoggedErrorsNameFlags(t *testing.T) {
	for _, json := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) { // close has a timeout
			var out strings.Builder
			log := newServerLog(&out, json, slog.LevelInfo)
			log.Warn("waiting", "reason", errors.New("set Config.Skip"))
			log.close(nil)
			if !strings.Contains(out.String(), "set --skip-entry") {
				t.Errorf("got %q, want the name of the flag", &out)
			}
		})
	}
}
