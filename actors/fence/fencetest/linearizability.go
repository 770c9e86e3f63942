package fencetest

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/anishathalye/porcupine"

	"github.com/leasekeeper/lkactor/actors/fence"
)

// The size of the concurrent workload. The cost of checking a history grows exponentially with the
// number of workers.
const (
	rounds         = 6
	workers        = 8
	callsPerWorker = 16
	instances      = 4 // of the store, shared by the workers
	keyCount       = 3
	tokenSpread    = 12 // concurrent writes choose among this many tokens
)

type method int

const (
	methodWrite method = iota
	methodRead
	methodAccepted
)

// An operation is a call and its result.
type operation struct {
	method   method
	key      int
	value    string      // written or read; "" if the key is missing
	token    fence.Token // of a write
	accepted fence.Token // returned by Accepted or in a StaleTokenError
	err      error
}

func (op operation) String() string {
	switch op.method {
	case methodWrite:
		return fmt.Sprintf("Write(k%d, %q, %d) = %v", op.key, op.value, op.token, op.err)
	case methodRead:
		return fmt.Sprintf("Read(k%d) = %q, %v", op.key, op.value, op.err)
	}
	return fmt.Sprintf("Accepted() = %d, %v", op.accepted, op.err)
}

// scopeState is the state of the model.
type scopeState struct {
	accepted fence.Token
	values   [keyCount]string
}

// model is the sequential specification of one scope (F1, F2).
var model = porcupine.Model{
	Init: func() any { return scopeState{} },
	Step: func(state, input, _ any) (bool, any) {
		s := state.(scopeState)
		op := input.(operation)
		switch {
		case op.method == methodAccepted:
			return op.accepted == s.accepted, s
		case op.method == methodRead:
			return op.value == s.values[op.key], s
		case op.token < s.accepted:
			return op.accepted == s.accepted || errors.Is(op.err, fence.ErrOutcomeUnknown), s
		}
		s.accepted = op.token
		s.values[op.key] = op.value
		return !errors.Is(op.err, fence.ErrStaleToken), s
	},
}

// checkLinearizability checks that concurrent calls behave as if each happened at one instant (P2).
// It catches a store that compares the token and writes in separate steps.
func checkLinearizability(h *harness) {
	stores := make([]fence.Store, instances)
	for i := range stores {
		stores[i] = h.open()
	}
	for range rounds {
		history, err := runWorkload(h.newScope(stores[0]), stores)
		if err != nil {
			h.errorf("%w", err)
			return
		}
		if !porcupine.CheckOperations(model, history) {
			h.errorf("no sequential order explains these results:\n%s", formatHistory(history))
			return
		}
	}
}

// runWorkload makes random, concurrent calls in s, and then reads its final state.
func runWorkload(s scope, stores []fence.Store) ([]porcupine.Operation, error) {
	var r recorder
	var wg sync.WaitGroup
	start := make(chan struct{})
	for worker := range workers {
		wg.Go(func() {
			<-start
			for n := range callsPerWorker {
				op := operation{key: rand.N(keyCount)}
				switch rand.N(8) {
				case 0:
					op.method = methodAccepted
				case 1, 2:
					op.method = methodRead
				default:
					// Tokens rise over time, so that some writes always succeed.
					op.token = fence.Token(1 + r.clock.Load()/8 + rand.Int64N(tokenSpread))
					op.value = fmt.Sprint(worker, ".", n)
				}
				r.call(s.in(stores[worker%len(stores)]), op)
			}
		})
	}
	close(start)
	wg.Wait()

	r.call(s, operation{method: methodAccepted})
	for key := range keyCount {
		r.call(s, operation{method: methodRead, key: key})
	}
	return r.history, r.err
}

// A recorder makes calls and records their history. It is safe for concurrent use.
type recorder struct {
	clock atomic.Int64 // counts calls and returns

	mu      sync.Mutex
	history []porcupine.Operation
	err     error // the first unexpected error
}

func (r *recorder) call(s scope, op operation) {
	key := fmt.Sprint("k", op.key)
	start := r.clock.Add(1)
	switch op.method {
	case methodWrite:
		op.err = s.write(key, op.value, op.token)
	case methodRead:
		op.value, _, op.err = s.store.Read(s.ctx, s.name, key)
	case methodAccepted:
		op.accepted, op.err = s.store.Accepted(s.ctx, s.name)
	}
	end := r.clock.Add(1)

	r.mu.Lock()
	defer r.mu.Unlock()
	stale, isStale := errors.AsType[*fence.StaleTokenError](op.err)
	switch {
	case op.method == methodWrite && isStale:
		op.accepted = stale.Accepted
	case op.method == methodWrite && errors.Is(op.err, fence.ErrOutcomeUnknown):
		end = math.MaxInt64 // the write may take effect at any later time
	case errors.Is(op.err, fence.ErrConflict):
		return // the call had no effect
	case op.err != nil:
		if r.err == nil {
			r.err = fmt.Errorf("unexpected error: %v", op)
		}
		return
	}
	r.history = append(r.history, porcupine.Operation{Input: op, Call: start, Return: end})
}

// formatHistory returns one line per operation, with the logical times of its call and return.
func formatHistory(history []porcupine.Operation) string {
	slices.SortFunc(history, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	var b strings.Builder
	for _, op := range history {
		fmt.Fprintf(&b, "\t[%d, %d] %v\n", op.Call, op.Return, op.Input)
	}
	return b.String()
}
