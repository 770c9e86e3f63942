//go:build unix && integration

package guard

import (
	"testing"
	"time"
)

func TestJobRunsWhileLeaseIsExtended(t *testing.T) {
	if got := runScript(t, "sleep 4; exit 7", time.Hour/termFraction+3*time.Second); got != (Result{Code: 7}) {
		t.Errorf("got %+v, want exit status 7", got)
	}
}
