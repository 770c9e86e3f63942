package e2e

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"testing"
)

// The minimum heap must reserve no address space.
func TestReplayWorksInALimitedAddressSpace(t *testing.T) {
	t.Parallel()
	const locks = 20_000
	var log []byte
	for i := range locks {
		log = fmt.Appendf(log, `["acquire",0,"c%d","L%[1]d",900]`+"\n", i)
	}
	cmd := exec.CommandContext(t.Context(), "sh", "-c", "ulimit -v 3000000; exec lkactor replay")
	cmd.Env = append(os.Environ(), "GOMAXPROCS=2", "GOGC=", "GOMEMLIMIT=")
	cmd.Stdin = bytes.NewReader(log)
	if out, err := cmd.CombinedOutput(); err != nil || bytes.Count(out, []byte("granted")) != locks {
		t.Errorf("got error %v, and output that ends with:\n%s", err, out[max(0, len(out)-500):])
	}
}
