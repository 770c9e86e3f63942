package incident

import (
	"errors"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/timeline"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// tick logs the wall-clock time, which is ahead of the engine's clock by the given downtime.
func (s script) tick(downtime time.Duration, newLeader bool) {
	wall := timestamppb.New(time.Date(2026, 3, 1, 3, 0, 0, 0, time.UTC).Add(s.now + downtime))
	tick := &pb.Command_Tick{WallTime: wall, NewLeader: newLeader}
	s.engine.Apply(&pb.Command{Time: int64(s.now), Kind: &pb.Command_Tick_{Tick: tick}})
}

func TestTimelineShowsALeaseUntilTheEndOfThePeriod(t *testing.T) {
	s := newScript(t)
	s.ask("holder", claims("L")...)
	s.ask("brief", claims("M")...)
	s.end("brief", 8)
	s.pass(592)
	s.tick(0, false)

	s.explain("--format html", `token 1","row":0,"from":1772334000,"to":1772334600,`)
	s.explain("--format html --to 2026-03-01T03:05:00Z", `"from":1772334000,"to":1772334300,"lanes"`)

	const quiet = " --from 2026-03-01T03:01:00Z --to 2026-03-01T03:02:00Z"
	s.explain("--format html"+quiet, `"from":1772334060,"to":1772334120,"lanes":[{"name":"L"`, `!"name":"M"`)
	s.explain("--format svg"+quiet, ">holder holds token 1<", "no events from 2026-03-01T03:01:00", "!NaN")
	s.explain("--format svg --from 2026-03-01T03:01:00Z --to 2026-03-01T03:01:00Z", "holder holds token 1", "!NaN")
	// An idle server records nothing, so a period may begin shortly after the history's end.
	s.explain("--format svg --from 2026-03-01T03:10:05Z", "holder holds token 1", "no events since 2026-03-01T03:10:05")
	_, err := runExplain(t, s.dir, "--format=svg", "--lock=M", "--from=2026-03-01T03:01:00Z")
	if !errors.Is(err, timeline.ErrEmpty) {
		t.Errorf("got %v for a lock that was free, want %v", err, timeline.ErrEmpty)
	}
}

func TestTimelineShowsEveryOutageOfThePeriod(t *testing.T) {
	s := newScript(t)
	s.ask("holder", claims("L")...)
	s.ask("early", claims("M")...)
	s.end("early", 1)
	s.pass(59)
	s.tick(0, false)
	s.tick(time.Minute, true)
	s.pass(60)
	s.ask("late", claims("N")...)
	s.end("late", 1)

	const outage = `"label":"outage"`
	s.explain("--format html --lock M", outage)
	s.explain("--format html --lock N", outage)
	s.explain("--format html --lock M --from 2026-03-01T03:00:30Z", outage)
	s.explain("--format html --lock M --to 2026-03-01T03:00:30Z", "!"+outage)
	s.explain("--format html --lock N --from 2026-03-01T03:02:30Z", "!"+outage)
}
