package trace

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/go-json-experiment/json"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// TestScripts runs the logs in testdata. The directive "run" prints text and "json" prints JSON.
// History files are tested through the command line, in package command.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			log, err := NewLog(strings.NewReader(d.Input), "log")
			if err != nil {
				t.Fatal(err)
			}
			var lines []string
			err = log.Run(t.Context(), func(e *Event) error {
				text, err := json.Marshal(e)
				if d.Cmd == "run" {
					text = []byte(e.String())
				}
				lines = append(lines, string(text))
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
			return strings.Join(append(lines, log.Warnings...), "\n")
		})
	})
}

// The events alone must be enough to reconstruct what inspect returns.
func TestEventsMatchTheState(t *testing.T) {
	kinds := []lease.Kind{lease.Acquire, lease.Acquire, lease.Acquire, lease.Renew, lease.Release}
	for seed := range uint64(200) {
		views := map[string]*lease.LockView{"A": {}, "B": {}, "C": {}}
		p := NewPlain(func(e *Event) {
			v := views[e.Lock]
			switch e.Kind {
			case Renewed:
				i := slices.IndexFunc(v.Holders, func(h lease.HolderView) bool { return h.Token == e.Token })
				v.Holders[i].ExpiresAt = e.Expires.Instant
			case Queued, Granted, Withdrawn, Released, Expired:
				applyEvent(v, e)
			}
		})
		rng, now := rand.New(rand.NewPCG(seed, 1)), lease.Instant(0)
		for range 100 {
			now += lease.Instant(rng.IntN(3))
			op := lease.Operation{
				Kind: kinds[rng.IntN(len(kinds))], At: now, Client: fmt.Sprint(rng.IntN(5)),
				Lock: string(rune('A' + rng.IntN(3))), TTL: lease.Duration(1 + rng.IntN(20)),
				Mode: lease.Mode(rng.IntN(2)),
			}
			p.Do(&op, "")
			want := p.Do(&lease.Operation{Kind: lease.Inspect, At: now, Lock: op.Lock}, "").Detail.Lock
			if got := views[op.Lock]; !slices.Equal(got.Holders, want.Holders) || !slices.Equal(got.Queue, want.Queue) {
				t.Fatalf("seed %d: the events yield %v, want %v", seed, got, want)
			}
		}
	}
}

func applyEvent(v *lease.LockView, e *Event) {
	mode := lease.Exclusive
	if e.Shared {
		mode = lease.Shared
	}
	v.Holders = slices.DeleteFunc(v.Holders, func(h lease.HolderView) bool { return h.Client == e.Client })
	v.Queue = slices.DeleteFunc(v.Queue, func(w lease.WaiterView) bool { return w.Client == e.Client })
	switch e.Kind {
	case Queued:
		v.Queue = append(v.Queue, lease.WaiterView{Client: e.Client, Mode: mode})
	case Granted:
		v.Holders = append(v.Holders, lease.HolderView{
			Client: e.Client, Mode: mode, Token: e.Token, ExpiresAt: e.Expires.Instant,
		})
	}
}
