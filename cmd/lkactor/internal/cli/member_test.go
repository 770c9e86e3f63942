package cli

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
)

func TestSkipIsSuggestedOnlyAfterPanic(t *testing.T) {
	for cause, want := range map[string]bool{"command {}: panic: bug": true, "upgrade lkactor": false} {
		err := JournalError(errors.New("entry 812 with checksum 1f3c09ab: " + cause))
		if strings.Contains(err.Error(), "--skip-entry 812:1f3c09ab") != want {
			t.Errorf("got %q", err)
		}
	}
}

// Only the engine knows whether the floor applies, and existing state must start on any clock.
func TestE4_AutoFloorFlagIgnoresTheClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // in the year 2000
		if err := new(TokenFloor).Set("auto"); err != nil {
			t.Error(err)
		}
	})
}
