//go:build unix && integration

package guard

import "testing"

func TestJobRunsWhileLeaseIsExtended(t *testing.T) {
	// Without extensions, the job would get SIGTERM after 3 s.
	const script = `for i in 1 2 3 4 5 6 7 8; do left 20m3.${i}s; sleep 0.5; done; exit 7`
	runScenarios(t, []scenario{{name: "4 s", script: script, want: "code 7"}})
}
