package review

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// strange are answers that no service gives, or not to these operations.
var strange = []string{
	`null`, `"ok"`, `"released"`, `"withdrawn"`, `"error: "`, `"error: client busy"`, `"error: not holder"`, `"error: stale token"`,
	`"error: stale lease"`, `"error: id reused"`, `"error: lock in use"`, `"error: invalid ttl"`, `"error: unknown operation"`, `5`, `-0`, `1e3`, `true`,
	`"error: lock taken"`, `"error: lease draining"`, `"error: client not alive"`, `["draining",5]`, `["draining",5,["c0"]]`, `["alive",5]`, `["alive",5,9,-1]`,
	`["alive",99999999999999,0,0]`, `[]`, `[1]`, `["granted"]`, `["granted",1]`, `["granted",1,2,3]`, `["granted",1,2,[]]`, `["granted",1,2,["c0"]]`, `["granted",-5,99999999999999999999]`,
	`["granted",null,{}]`, `["queued",0]`, `["queued",1,["c0","c0"]]`, `["queued","1"]`, `["deadlock",[]]`, `["deadlock"]`, `["deadlock",["nobody"]]`,
	`["deadlock",["c0","c1","c2","c3","c4","c5"]]`, `["renewed",1,1]`, `["renewed",1,1,["c0"]]`, `["bumped",1]`, `{}`, `{"holders":[]}`,
	`{"holders":[],"queue":[]}`, `{"holders":[["c0","exclusive",1,50]],"queue":[["c1","shared"],["c1","shared"]]}`, `{"holders":[["nobody","odd",0,0]],"queue":[["",""]]}`,
	`{"holders":[[]],"queue":[]}`, `{"age":null,"holds":[],"waiting":null}`, `{"age":1,"holds":[["L0","exclusive",1,50],["L0","exclusive",1,50]],"waiting":"L0"}`,
	`{"age":"1","holds":[["nowhere","exclusive",1,50]],"waiting":5}`, `{"ops":1,"results":{}}`, `{"ops":1,"results":[]}`, `"\u202e\u001b"`, `["granted",1,2,["\u202e\u001b"]]`, `{"holders":[["\u202e\u001b","exclusive",1,50]],"queue":[["\u202e\u001b","shared"]]}`, `{"ops":1,"results":{"\u202e\u001b":1}}`,
	`"a value"`, `[[[[]]]]`, `"error: \u3164\u202e"`, `{"ops":1,"results":{"\u115f":1}}`, `["deadlock",["\u2800"]]`, `{"holders":[["\u3164","exclusive",1,50]],"queue":[]}`,
}

// oddLog makes a random log in which some operations fail for their form, or act on many.
func oddLog(rng *rand.Rand) []lease.Operation {
	ops := randomLog(rng)
	for range 5 {
		at := rng.IntN(len(ops))
		odd := []lease.Operation{
			{Kind: lease.Refused, Code: lease.InvalidArguments},
			{Kind: lease.Refused, Untimed: true, Code: lease.UnknownOperation},
			{Kind: lease.Repeat, Repeat: &lease.Repetition{Count: 3, Template: lease.Template{Op: lease.Operation{Kind: lease.Release, Client: "c0", Lock: "L0"}}}},
		}[rng.IntN(3)]
		odd.At = ops[at].At
		ops[at] = odd
	}
	return ops
}

// Whatever was recorded, it is judged without a panic, and what can be seen of it is text. Right answers are
// no differences, unless a wrong one came before.
func TestAnyAnswerIsJudged(t *testing.T) {
	for seed := range uint64(600) {
		rng := rand.New(rand.NewPCG(seed, 10))
		ops := oddLog(rng)
		right := produce(ops, newService().Do)
		if _, found := reviewed(ops, right); len(found) > 0 {
			t.Fatalf("seed %d: in right answers found %+v", seed, *found[0])
		}
		recorded := slices.Clone(right)
		first := -1
		for k := range recorded {
			switch rng.IntN(6) {
			case 0:
				recorded[k] = strange[rng.IntN(len(strange))]
			case 1:
				recorded[k] = right[rng.IntN(len(right))]
			}
			if first < 0 && recorded[k] != right[k] {
				first = k
			}
		}
		r, found := reviewed(ops, recorded)
		if first >= 0 && (len(found) == 0 || found[0].Number != int64(first+1)) {
			t.Fatalf("seed %d: operation %d has the first wrong answer, found %+v", seed, first+1, found)
		}
		for _, f := range found {
			if text := r.Line(f.Kind) + f.Why; f.Kind.causes == 0 || strings.ContainsFunc(text, escape.Hidden) {
				t.Fatalf("seed %d: found %+v: %q", seed, *f, text)
			}
		}
	}
}
