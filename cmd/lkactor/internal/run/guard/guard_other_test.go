//go:build unix && (!linux || portableguard)

package guard

import (
	"testing"
	"time"
)

// Lift maxListTime, so that only the time until SIGKILL limits the wait for ps.
func init() { maxListTime = time.Hour }

func TestWholeGroupGetsSIGTERMWithoutPS(t *testing.T) {
	runScenarios(t, []scenario{
		{
			name:   "ps fails",
			setup:  `printf '#!/bin/sh\nexit 1' >ps; chmod +x ps; PATH=$PWD:$PATH`,
			script: `(trap 'echo child; exit' TERM; : >ready; idle) & await ready; left 19m; idle`,
			want:   "child; code 143, lost",
		},
		{
			name:   "ps hangs",
			setup:  `printf '#!/bin/sh\nexec sleep 100' >ps; chmod +x ps; PATH=$PWD:$PATH`,
			script: `trap 'sleep 0.3; exit 7' TERM; left 10m12s; idle`,
			want:   "code 7, lost",
		},
	})
}

// The shell would not notice that the job has stopped, so the guard resumes it.
func TestJobIsResumedAfterCtrlZ(t *testing.T) {
	runScenarios(t, []scenario{{name: "SIGTSTP", script: `kill -TSTP $$; exit 3`, want: "code 3"}})
}
