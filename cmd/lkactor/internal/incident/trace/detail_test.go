package trace

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/plain"
)

func TestProblemsAndFocusDoNotDependOnTheDetail(t *testing.T) {
	kinds := []plain.Kind{plain.Acquire, plain.Acquire, plain.Renew, plain.Release, plain.Write, plain.Inspect}
	seen := make(map[string]bool)
	for seed := range uint64(200) {
		focus := fmt.Sprint(seed % 6) // half of these locks are unused
		var problems [2][]string
		for i, detail := range []Detail{Everything, OnlyProblems} {
			var summary Summary
			p := NewPlain(detail, func(e *Event) {
				summary.Add(e)
				if e.IsProblem() || e.Lock == focus {
					seen[e.problem()] = true
					problems[i] = append(problems[i], e.String())
				}
			})
			p.Focus(focus)
			rng := rand.New(rand.NewPCG(seed, 2))
			for now := range lease.Instant(200) {
				p.Do(&plain.Operation{
					Kind:   kinds[rng.IntN(len(kinds))],
					At:     now,
					Client: fmt.Sprint(rng.IntN(4)),
					Lock:   fmt.Sprint(rng.IntN(3)),
					TTL:    lease.Duration(1 + rng.IntN(40)),
					Mode:   lease.Mode(rng.IntN(2)),
					Token:  lease.Token(1 + int(now)/20 + rng.IntN(4)),
					Key:    "k",
					Value:  "v",
				})
			}
			problems[i] = append(problems[i], summary.String())
		}
		if !slices.Equal(problems[0], problems[1]) {
			t.Fatalf("seed %d: got\n%q, want\n%q", seed, problems[1], problems[0])
		}
	}
	if len(seen) != 4 {
		t.Errorf("the logs had only the problems %v", seen)
	}
}

func TestOnlyLossesAreRememberedByClient(t *testing.T) {
	p := NewPlain(OnlyProblems, func(*Event) {})
	for i := range 3 * MaxOwners {
		p.Do(&plain.Operation{Kind: plain.Acquire, Client: fmt.Sprint(i), Lock: "L", TTL: 1})
		p.Do(&plain.Operation{Kind: plain.Release, Client: fmt.Sprint(i), Lock: "L"})
	}
	tokens := p.lock("L").tokens
	if len(p.ends) != 0 || len(tokens.run) != MaxOwners || len(tokens.others) != 0 {
		t.Errorf("got %d ends and %d+%d tokens, want only the last %d tokens",
			len(p.ends), len(tokens.run), len(tokens.others), MaxOwners)
	}
}

func TestTokenTableMatchesAMap(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 3))
	var table tokenTable
	want := make(map[lease.Token]tokenState)
	for i := range 10_000 {
		token := lease.Token(1 + i/100 + rng.IntN(8))
		if rng.IntN(2) == 0 {
			want[token] = tokenState{ended: lease.Instant(i)}
			table.set(token, want[token])
		} else {
			delete(want, token)
			table.delete(token)
		}
		for token := range lease.Token(110) {
			if got := table.get(token); got != want[token] {
				t.Fatalf("step %d, token %d: got %v, want %v", i, token, got, want[token])
			}
		}
	}
}
