//go:build unix && integration

package guard

import (
	"testing"
	"time"
)

func TestJobRunsWhileLeaseIsExtended(t *testing.T) {
	// Without extensions, the job would get SIGTERM after 3 s.
	left := StopTime(time.Hour) + 3*time.Second
	got := runScript(t, "sleep 4; exit 7", left)
	if got != (Result{Code: 7}) {
		t.Errorf("got %+v, want exit status 7", got)
	}
}
