package incident

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// recordCrowd records jobs that compete for a pool and some tables, with resizes, files and gaps.
func recordCrowd(t *testing.T, random *rand.Rand) script {
	s := newScript(t)
	s.member.FileBytes = 1 << 30
	var open []string
	table := func() *pb.Claim { return &pb.Claim{Lock: fmt.Sprint("T", random.IntN(3))} }
	for i := range 300 {
		s.pass(random.IntN(3))
		switch action := random.IntN(100); {
		case action < 45 && len(open) < 12:
			id := fmt.Sprint("job", i%3, strings.Repeat("'", i))
			open = append(open, id)
			choices := [][]*pb.Claim{{slot(2)}, {table()}, {slot(2), table()}, {{Lock: "V", Latest: int64(i + 1)}}}
			s.ask(id, choices[random.IntN(len(choices))]...)
		case action < 85 && len(open) > 0:
			k := random.IntN(min(len(open), 4))
			s.end(open[k], 0)
			open = slices.Delete(open, k, k+1)
		case action < 92 && len(open) > 0: // it gives up, and asks again
			id := open[random.IntN(len(open))]
			cancel := &pb.CancelAcquireRequest{SessionId: id, Seq: s.seqs[id]}
			s.step(&pb.Request{Op: &pb.Request_CancelAcquire{CancelAcquire: cancel}})
			s.ask(id, table())
		case action < 95:
			s.resize("P", new(random.Uint32N(3)))
		case action < 98:
			s.member.EndFile()
		case action == 99:
			if err := s.member.Stop(); err != nil {
				t.Fatal(err)
			}
			s.close("nobody")
			s.member.Start()
		}
	}
	s.member.EndFile()
	return s
}

// A search for problems returns most waits as totals, and must rank them as the events would.
func TestProblemsRankWaitsLikeAllEvents(t *testing.T) {
	ranking := func(args ...string) string {
		out, err := runExplain(t, args...)
		if err != nil {
			t.Fatal(err)
		}
		_, text, _ := strings.Cut(out, "Locks by total waiting time:\n")
		text, _, _ = strings.Cut(text, "\n\n")
		return strings.TrimSpace(text)
	}
	for seed := range uint64(8) {
		s := recordCrowd(t, rand.New(rand.NewPCG(seed, 0)))
		for _, period := range []string{"", "--from 2026-03-01T03:01:00Z --to 2026-03-01T03:04:00Z"} {
			args := append(strings.Fields(period), s.dir)
			got, want := ranking(append(args, "--problems")...), ranking(args...)
			if got != want || want == "" {
				t.Errorf("seed %d %s: got\n%s\nwant\n%s", seed, period, got, want)
			}
		}
	}
}
