package incident

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func explainPlain(t *testing.T, log string, flags ...string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "log.json")
	if err := os.WriteFile(file, []byte(log), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := runExplain(t, append(flags, file)...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestLateReleaseOrWriteIsAProblemAfterAConflictingGrant(t *testing.T) {
	const release = `["release",5,"a","L"],`
	for rest, isLate := range map[string]bool{
		`["release",30,"a","L"]`:                                                            false,
		`["release",31,"a","L"]`:                                                            true,
		`["release",2,"b","L"],["release",31,"a","L"]`:                                      false,
		release + `["release",6,"a","L"]`:                                                   false,
		release + `["write",5,"L","k","v",1]`:                                               false,
		release + `["write",6,"L","k","v",1]`:                                               true,
		release + `["write",6,"L","k","v",2]`:                                               false,
		`["release",2,"b","L"],` + release + `["write",6,"L","k","v",1]`:                    false,
		release + `["acquire",6,"a","L",9],["release",7,"a","L"],["write",8,"L","k","v",1]`: true,
	} {
		for _, a := range []string{"shared", "exclusive"} {
			for _, b := range []string{"shared", "exclusive"} {
				log := fmt.Sprintf(`[["acquire",0,"a","L",30,%q],["acquire",1,"b","L",60,%q],%s]`, a, b, rest)
				want := isLate && (a == "exclusive" || b == "exclusive")
				if out := explainPlain(t, log, "--problems"); strings.Contains(out, "Problems found") != want {
					t.Errorf("%s: want a problem: %v, got\n%s", log, want, out)
				}
			}
		}
	}
}

func TestWriteWithALeaseLostBeforeThePeriodIsAProblem(t *testing.T) {
	const flags = "--problems --from 2026-03-01T03:01:00Z"
	s := newScript(t)
	s.ask("a", claims("L")...)
	s.step(&pb.Request{Op: &pb.Request_Revoke{Revoke: &pb.RevokeRequest{Lock: "L", Token: 1, Force: true}}})
	s.pass(120)
	s.markDone("v", 1)
	s.explain(flags+" --to "+s.wallTime(), "!Problems found")
	s.step(&pb.Request{Op: &pb.Request_Write{Write: &pb.WriteRequest{Lock: "L", Key: "k", Value: "v", Token: 1}}})
	s.explain(flags, "Problems found", "although its lease had ended at 03:00:01")
}

func TestCostOfTheStateIsLinear(t *testing.T) {
	allocated := func(locks int) uint64 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		explainPlain(t, fmt.Sprintf(`[["repeat",0,%d,0,["acquire","job{i}","L{i}",30]]]`, locks), "--at=0")
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	small := allocated(1000)
	if large := allocated(4000); large > 8*small {
		t.Errorf("1,000 locks allocate %d bytes, and 4,000 allocate %d", small, large)
	}
}
