//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/leasekeeper/lkactor/bench/internal/harness"
	"github.com/leasekeeper/lkactor/bench/internal/report"
)

// This file records what the clients observe while faults are injected, and checks that for
// violations of safety. This history is the test's own, and not the one that the servers write.

// The kinds of violation.
var (
	errNotLinearizable = errors.New("history not linearizable")
	errOverlap         = errors.New("holders overlap")
	errTokenOrder      = errors.New("tokens out of order")
	errLost            = errors.New("default-TTL job lost despite a quorum")
	errRepeated        = errors.New("work with once repeated without an error")
	errSilentLoss      = errors.New("job succeeded or was recorded despite a loss")
	errUnexpected      = errors.New("unexpected error")
)

const (
	// maxReported is the number of violations of each kind that are logged. The rest are only
	// counted.
	maxReported = 5
	// expiredJobs counts the leases that were held until they expired.
	expiredJobs = "jobs: left to expire"
)

// A hold is a period during which a job was certainly working under its lock.
type hold struct {
	client     string
	token      int64
	start, end time.Duration
	shared     bool
}

// A history is everything that the clients observed, with times from one monotonic clock. It is
// safe for concurrent use, except that check and result must wait until the clients have stopped.
type history struct {
	start time.Time

	mu           sync.Mutex
	operations   map[string][]porcupine.Operation // by lock
	holds        map[string][]hold                // by lock
	progress     map[string]time.Duration         // by client: the start of its latest completed job
	counts       map[string]int
	excusedUntil time.Duration
	violations   []error
}

func newHistory() *history {
	h := &history{
		start:      time.Now(),
		operations: make(map[string][]porcupine.Operation),
		holds:      make(map[string][]hold),
		progress:   make(map[string]time.Duration),
		counts:     make(map[string]int),
	}
	kinds := []error{errNotLinearizable, errOverlap, errTokenOrder, errLost, errRepeated, errSilentLoss, errUnexpected}
	for _, kind := range kinds {
		h.counts["violations: "+kind.Error()] = 0
	}
	return h
}

func (h *history) now() time.Duration { return time.Since(h.start) }

// count increments a counter and returns its new value.
func (h *history) count(name string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.counts[name]++
	return h.counts[name]
}

// record adds an operation that took effect between the times call and ret.
func (h *history) record(lock string, op operation, call, ret time.Duration) {
	h.count("operations: " + string(op.kind))
	h.mu.Lock()
	defer h.mu.Unlock()
	recorded := porcupine.Operation{Input: op, Call: int64(call), Return: int64(ret)}
	h.operations[lock] = append(h.operations[lock], recorded)
}

func (h *history) recordHold(lock string, held hold) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.holds[lock] = append(h.holds[lock], held)
}

func (h *history) recordProgress(client string, began time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.progress[client] = max(h.progress[client], began)
}

// excuseLosses allows jobs with the default TTL to be lost until the given time.
func (h *history) excuseLosses(until time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.excusedUntil = until
}

// recordLoss adds a job that has just failed to get or keep its lock.
func (h *history) recordLoss(client, lock string, ttl time.Duration, err error) {
	h.mu.Lock()
	excused := h.now() < h.excusedUntil
	h.mu.Unlock()
	switch {
	case ttl < harness.DefaultTTL:
		h.count(fmt.Sprintf("jobs: lost with a TTL of %v", ttl))
	case excused:
		h.count("jobs: lost with the default TTL and no quorum")
	default:
		h.violate(errLost, "%s client, lock %s: %v", client, lock, err)
	}
}

func (h *history) violate(kind error, format string, args ...any) {
	if h.count("violations: "+kind.Error()) > maxReported {
		return
	}
	err := fmt.Errorf("%w: %s", kind, fmt.Sprintf(format, args...))
	log.Print(err)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.violations = append(h.violations, err)
}

// await waits until condition, which runs with h.mu held, returns nil.
func (h *history) await(ctx context.Context, condition func() error) error {
	return harness.Retry(ctx, func(context.Context) error {
		h.mu.Lock()
		defer h.mu.Unlock()
		return condition()
	})
}

// awaitProgress waits until every kind of client has begun and completed another job.
func (h *history) awaitProgress(ctx context.Context) error {
	since := h.now()
	return h.await(ctx, func() error {
		for client, began := range h.progress {
			if began < since {
				return fmt.Errorf("the %s client has completed no job in %v", client, h.now()-since)
			}
		}
		return nil
	})
}

// awaitCoverage waits until the history has everything that the checks need to be meaningful.
func (h *history) awaitCoverage(ctx context.Context) error {
	required := []string{expiredJobs, sharedJobs, lastSlotJobs, deadlocksDone}
	for _, kind := range []opKind{opGrant, opInspect, opRead, opWrite, opStaleWrite} {
		required = append(required, "operations: "+string(kind))
	}
	return h.await(ctx, func() error {
		for _, name := range required {
			if h.counts[name] == 0 {
				return fmt.Errorf("the test was vacuous: %q is 0", name)
			}
		}
		return nil
	})
}

// check examines the complete history and returns all violations.
func (h *history) check() error {
	for lock, holds := range h.holds {
		h.checkHolds(lock, holds)
	}
	for lock, operations := range h.operations {
		slices.SortFunc(operations, func(a, b porcupine.Operation) int {
			return cmp.Compare(a.Call, b.Call)
		})
		operations = prune(operations)
		assignRows(operations)
		// A timeout counts as a failure too, because the search is slow only if the history is not
		// linearizable.
		result, info := porcupine.CheckOperationsVerbose(model, operations, harness.Timeout)
		if result != porcupine.Ok {
			path := filepath.Join(os.TempDir(), url.PathEscape(lock)+".html")
			h.violate(errNotLinearizable, "lock %s: the result is %s; see %s", lock, result, path)
			h.violations = append(h.violations, porcupine.VisualizePath(model, info, path))
		}
	}
	return errors.Join(h.violations...)
}

// checkHolds checks that an exclusive hold overlaps no other, and that its token is between those
// of the holds before and after it (L1, Q2).
func (h *history) checkHolds(lock string, holds []hold) {
	slices.SortFunc(holds, func(a, b hold) int { return cmp.Compare(a.start, b.start) })
	var exclusive []hold // the last exclusive hold, if any
	var shared []hold    // the shared holds since then
	for _, b := range holds {
		conflicting := exclusive
		if b.shared {
			shared = append(shared, b)
		} else {
			conflicting = slices.Concat(exclusive, shared)
			exclusive = []hold{b}
			shared = nil
		}
		for _, a := range conflicting {
			if b.start < a.end {
				h.violate(errOverlap, "lock %s: token %d (%s) was held until %v, and token %d (%s) from %v",
					lock, a.token, a.client, a.end, b.token, b.client, b.start)
			}
			if b.token <= a.token {
				h.violate(errTokenOrder, "lock %s: token %d (%s) was held after token %d (%s)",
					lock, b.token, b.client, a.token, a.client)
			}
		}
	}
}

// assignRows puts concurrent operations in different rows of the visualization.
func assignRows(operations []porcupine.Operation) {
	busyUntil := make(map[int]int64)
	for i := range operations {
		op := &operations[i]
		for busyUntil[op.ClientId] > op.Call {
			op.ClientId++
		}
		busyUntil[op.ClientId] = op.Return
	}
}

func (h *history) result() *report.Result {
	r := &report.Result{Name: "faults", Columns: []string{"Event", "Count"}}
	for _, name := range slices.Sorted(maps.Keys(h.counts)) {
		r.Add(name, h.counts[name])
	}
	return r
}
