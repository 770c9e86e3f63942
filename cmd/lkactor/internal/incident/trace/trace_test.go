package trace

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"encoding/json/v2"
	"github.com/cockroachdb/datadriven"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/oplog"
	"github.com/leasekeeper/lkactor/sequencer/plain"
)

// TestScripts runs the logs in testdata. The directive "run" prints text and "json" prints JSON.
// History files are tested end to end, in cmd/lkactor/e2e/testdata/script/history.txtar.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			log, err := NewLog(strings.NewReader(d.Input), "log")
			if err != nil {
				t.Fatal(err)
			}
			var lines []string
			err = log.Run(t.Context(), func(e *Event) error {
				encoded, err := json.Marshal(e) // every event must be encodable, whichever form is shown
				if d.Cmd == "run" {
					lines = append(lines, e.String())
				} else {
					lines = append(lines, string(encoded))
				}
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
			return strings.Join(append(lines, log.Warnings...), "\n")
		})
	})
}

func TestSummaryCountsDeadlocksNotVictims(t *testing.T) {
	// Each of the two acquires by "old" has two victims.
	const round = `["acquire",0,"old","A%[1]d",9]
["acquire",0,"x","B%[1]d",9,"shared"]
["acquire",0,"y","B%[1]d",9,"shared"]
["acquire",0,"x","A%[1]d",9]
["acquire",0,"y","A%[1]d",9]
["acquire",0,"old","B%[1]d",9]
`
	log, err := NewLog(strings.NewReader(fmt.Sprintf(round, 1)+fmt.Sprintf(round, 2)), "log")
	if err != nil {
		t.Fatal(err)
	}
	var all, victims, secondVictims Summary
	err = log.Run(t.Context(), func(e *Event) error {
		all.Add(e)
		if e.Kind == Deadlock {
			victims.Add(e)
		}
		if e.Kind == Deadlock && e.Client == "x" {
			secondVictims.Add(e)
		}
		return nil
	})
	if err != nil || victims.Events != 4 {
		t.Fatalf("got %d victims and error %v, want 4 victims", victims.Events, err)
	}
	for _, summary := range []*Summary{&all, &victims, &secondVictims} {
		if got := summary.String(); !strings.Contains(got, ", 2 deadlocks\n") {
			t.Errorf("got %q, want 2 deadlocks", got)
		}
	}
}

// The events alone must be enough to reconstruct what inspect returns.
func TestEventsMatchTheState(t *testing.T) {
	kinds := []plain.Kind{plain.Acquire, plain.Acquire, plain.Acquire, plain.Renew, plain.Release}
	for seed := range uint64(200) {
		views := map[string]*plain.Result{"A": {}, "B": {}, "C": {}}
		p := NewPlain(Everything, func(e *Event) {
			v := views[e.Lock]
			switch e.Kind {
			case Renewed:
				i := slices.IndexFunc(v.Leases, func(l lease.Entry) bool { return l.Token == e.Token })
				v.Leases[i].Deadline = e.Expires.Instant
			case Queued, Granted, Withdrawn, Released, Expired:
				applyEvent(v, e)
			}
		})

		rng := rand.New(rand.NewPCG(seed, 1))
		now := lease.Instant(0)
		for range 100 {
			now += lease.Instant(rng.IntN(3))
			op := plain.Operation{
				Kind:   kinds[rng.IntN(len(kinds))],
				At:     now,
				Client: fmt.Sprint(rng.IntN(5)),
				Lock:   string(rune('A' + rng.IntN(3))),
				TTL:    lease.Duration(1 + rng.IntN(20)),
				Mode:   lease.Mode(rng.IntN(2)),
			}
			p.Do(&op)

			result := p.Do(&plain.Operation{Kind: plain.Inspect, At: now, Lock: op.Lock})
			views[op.Lock].Outcome = plain.Inspected
			got := oplog.AppendResult(nil, views[op.Lock])
			want := oplog.AppendResult(nil, &result)
			if !slices.Equal(got, want) {
				t.Fatalf("seed %d: the events yield %s, want %s", seed, got, want)
			}
		}
	}
}

func applyEvent(v *plain.Result, e *Event) {
	own := func(l lease.Entry) bool { return l.Client.Name == e.Client }
	v.Leases = slices.DeleteFunc(v.Leases, own)
	v.Queue = slices.DeleteFunc(v.Queue, own)
	l := lease.Entry{Client: &lease.ClientInfo{Name: e.Client}, Token: e.Token}
	if e.Shared {
		l.Mode = lease.Shared
	}
	switch e.Kind {
	case Queued:
		v.Queue = append(v.Queue, l)
	case Granted:
		l.Deadline = e.Expires.Instant
		v.Leases = append(v.Leases, l)
	}
}
