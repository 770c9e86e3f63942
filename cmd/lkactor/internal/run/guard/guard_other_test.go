//go:build unix && (!linux || portableguard)

package guard

import "testing"

func TestEachProcessGetsOneSIGTERM(t *testing.T) {
	runScenarios(t, []scenario{
		{
			// The guard sends SIGCONT after the point at which it would repeat SIGTERM.
			name: "the whole group at once",
			script: `(trap 'echo child; : >child' TERM; : >ready; idle) & await ready
				trap 'await child; echo main' TERM; trap ': >done' CONT
				kill -TERM $WRAPPER; await child; left 19m; idle; wait`,
			want: "child; main; code 0, lost",
		},
	})
}
