package story_test

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"testing"

	"github.com/leasekeeper/lkactor/actors/internal/randomlog"
	"github.com/leasekeeper/lkactor/actors/internal/reference"
	"github.com/leasekeeper/lkactor/actors/story"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/oplog"
)

var (
	logs = flag.Int("logs", 500, "how many random logs are told")
	seed = flag.Uint64("seed", 0, "the seed of the first of them")
)

// The events of a log, gone through by a checker that knows only them, give back
// every result that the rules have for it: nothing is missing, nothing too much.
func TestEventsGiveBackTheResults(t *testing.T) {
	n := *logs
	if testing.Short() {
		n /= 10
	}
	for i := range n {
		s := *seed + uint64(i)
		profile := randomlog.Profiles[i%len(randomlog.Profiles)]
		log := randomlog.Log(s, profile)
		if wrong := retold(t, log); wrong != "" {
			small := randomlog.Shrink(log, func(log [][]byte) bool { return retold(t, log) != "" })
			t.Fatalf("profile %q, seed %d: %s\n%s", profile.Name, s, retold(t, small), bytes.Join(small, []byte("\n")))
		}
	}
}

// retold says where the results worked out from the events differ from those of
// the rules, or what else is wrong with the events; nothing if all is well.
func retold(t *testing.T, log [][]byte) string {
	rules, ops := reference.New(), decode(t, log)
	c := newChecker()
	var s *story.Story
	s = story.New(func(e *story.Event) {
		c.see(e)
		c.checkState(s.State(), e)
	})
	for i := range ops {
		s.Do(&ops[i])
	}
	c.finish()
	if len(c.problems) > 0 {
		return c.problems[0]
	}
	if len(c.results) != len(log) {
		return fmt.Sprintf("%d results of %d", len(c.results), len(log))
	}
	for i, op := range log {
		if want := rules.Do(op); c.results[i] != want {
			return fmt.Sprintf("operation %d is %s by the events, want %s", i+1, c.results[i], want)
		}
	}
	return ""
}

func decode(t testing.TB, log [][]byte) []lease.Operation {
	t.Helper()
	text := randomlog.Text(log)
	d := oplog.NewDecoder(bytes.NewReader(text), "log", oplog.Array)
	var ops []lease.Operation
	for {
		var op lease.Operation
		err := d.Next(&op)
		if errors.Is(err, io.EOF) {
			return ops
		}
		if err != nil {
			t.Fatal(err)
		}
		ops = append(ops, op)
	}
}
