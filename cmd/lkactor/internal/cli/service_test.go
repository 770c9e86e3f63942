package cli

import (
	"context"
	"fmt"
	"strings"
	"testing"
)

func TestUnavailableHintMatchesTheCause(t *testing.T) {
	for cause, want := range map[string]string{
		"a:1: connection refused":                    "Check --server and --ca",
		"a:1: DNS failed: lookup a: no such host":    "Check the spelling",
		"a:1: DNS is slow: no answer for a after 5s": "the name servers",
		"a:1 via proxy p:2: HTTP 403 for CONNECT":    "Check HTTPS_PROXY",
		"a:1 via proxy p:2: DNS failed: lookup p":    "Check HTTPS_PROXY",
	} {
		err := ServiceError(fmt.Errorf("%w (%s)", context.DeadlineExceeded, cause))
		if ExitCode(err) != ExitUnavailable || !strings.Contains(err.Error(), want) {
			t.Errorf("got %q, want %q", err, want)
		}
	}
}
