package review

import (
	"math/rand/v2"
	"regexp"
	"slices"
	"testing"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/oplog"
)

// produce gives the answers of a service.
func produce(ops []lease.Operation, do func(*lease.Operation, *lease.Result)) []string {
	all := make([]string, len(ops))
	for i := range ops {
		var result lease.Result
		do(&ops[i], &result)
		all[i] = string(oplog.AppendResult(nil, &result))
	}
	return all
}

// reviewed gives all that is found in a log with these answers.
func reviewed(ops []lease.Operation, recorded []string) (*Review, []*Finding) {
	r := New(true)
	var found []*Finding
	for i := range ops {
		if f := r.Do(int64(i+1), &ops[i], "", recorded[i]); f != nil {
			found = append(found, f)
		}
	}
	return r, found
}

// On twenty random logs for each fault, the first line of the summary names the rule and the cause.
func TestTheFirstLineNamesTheFault(t *testing.T) {
	for _, fault := range faults {
		t.Run(fault.name, func(t *testing.T) {
			says := regexp.MustCompile(fault.says)
			wrong, differences, kinds := 0, 0, 0
			for seed, logs := uint64(0), 0; logs < 20; seed++ {
				if seed == 10000 {
					t.Fatal("too few logs in which the fault changes an answer")
				}
				ops := randomLog(rand.New(rand.NewPCG(seed, 1)))
				recorded := produce(ops, fault.make(newService()))
				right := produce(ops, newService().Do)
				if slices.Equal(recorded, right) {
					continue
				}
				logs++
				for i := range right {
					if recorded[i] != right[i] {
						wrong++
					}
				}
				r, found := reviewed(ops, recorded)
				differences += len(found)
				kinds += len(r.Kinds)
				if first := r.Line(r.Kinds[0]); !says.MatchString(first) {
					t.Errorf("seed %d: %q; first found %+v", seed, first, *found[0])
				}
			}
			t.Logf("%d differences of %d kinds in 20 logs; without following production %d", differences, kinds, wrong)
		})
	}
}

// A service gets a second fault in the middle of a log: there is a line for each.
func TestTwoFaultsAreTwoLines(t *testing.T) {
	for _, names := range [][2]string{
		{"tokens start again on an idle lock", "the store wants a higher token each time"},
		{"expiry is a second late", "the requester is always the victim"},
		{"a late release hands the lock over once more", "tokens start again on an idle lock"},
		{"the requester is always the victim", "a lease begins when somebody looks"},
		{"the store wants a higher token each time", "readers overtake writers"},
	} {
		var both [2]broken
		for i, name := range names {
			both[i] = faults[slices.IndexFunc(faults, func(b broken) bool { return b.name == name })]
		}
		for seed, logs := uint64(0), 0; logs < 20; seed++ {
			if seed == 10000 {
				t.Fatalf("%v: too few logs in which both change an answer", names)
			}
			ops := randomLog(rand.New(rand.NewPCG(seed, 1)))
			half := len(ops) / 2
			run := func(faults ...broken) []string {
				s := newService()
				first, second := s.Do, s.Do
				if len(faults) > 0 {
					first = faults[0].make(s)
				}
				answers := produce(ops[:half], first)
				s.onChange, s.abort, s.findVictims = func(change) {}, s.abortClaim, s.youngestOnCycles
				if len(faults) > 1 {
					second = faults[1].make(s)
				}
				return append(answers, produce(ops[half:], second)...)
			}
			recorded := run(both[0], both[1])
			if slices.Equal(run()[:half], recorded[:half]) || slices.Equal(run(both[0]), recorded) {
				continue
			}
			logs++
			r, _ := reviewed(ops, recorded)
			for _, b := range both {
				says := regexp.MustCompile(b.says)
				if !slices.ContainsFunc(r.Kinds, func(k *Kind) bool { return says.MatchString(r.Line(k)) }) {
					t.Errorf("%v, seed %d: no line says %s", names, seed, b.says)
				}
			}
		}
	}
}

func TestServiceMatchesEngine(t *testing.T) {
	for seed := range uint64(3000) {
		ops := oddLog(rand.New(rand.NewPCG(seed, 2)))
		got, want := produce(ops, newService().Do), produce(ops, sequencer.NewMachine().Do)
		for i := range want {
			if got[i] != want[i] {
				t.Fatalf("seed %d, operation %d: got %s, want %s", seed, i+1, got[i], want[i])
			}
		}
	}
}
