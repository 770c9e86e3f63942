package bench_test

import (
	"bytes"
	"fmt"
	"runtime"
	"testing"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

// plainLoads lists the logs of BenchmarkPlain. The larger size is four times the smaller one.
var plainLoads = []struct {
	name  string
	sizes []int
	write func(log *plainLog, n int)
}{
	{"locks", []int{2000, 8000}, manyLocks},
	{"queues", []int{200, 800}, longQueues},
	{"readers", []int{500, 2000}, sharedHolders},
	{"expiries", []int{2000, 8000}, expiryChain},
	{"chain", []int{250, 1000}, waitChain},
	{"cycle", []int{250, 1000}, waitCycles},
}

func measureLog(b *testing.B, system *actor.ActorSystem, log *plainLog) {
	ops := jsonArray(log.ops)
	want := jsonArray(log.results)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for b.Loop() {
		runLog(b, system, ops, want)
	}
	runtime.ReadMemStats(&after)

	// Package testing would report these figures per log.
	total := float64(b.N * len(log.ops))
	b.ReportAllocs()
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/total, "ns/op")
	b.ReportMetric(float64(after.TotalAlloc-before.TotalAlloc)/total, "B/op")
	b.ReportMetric(float64(after.Mallocs-before.Mallocs)/total, "allocs/op")
	b.ReportMetric(total/b.Elapsed().Seconds(), "ops/s")
}

func TestPlainLoads(t *testing.T) {
	for _, load := range plainLoads {
		t.Run(load.name, func(t *testing.T) {
			log := new(plainLog)
			load.write(log, 20)
			runLog(t, systemtest.New(t), jsonArray(log.ops), jsonArray(log.results))
		})
	}
}

// runLog runs ops, and fails unless every result is the expected one.
func runLog(tb testing.TB, system *actor.ActorSystem, ops, want []byte) {
	got, err := actors.ReplayArray(tb.Context(), system, ops)
	if err != nil {
		tb.Fatal(err)
	}
	if bytes.Equal(got, want) {
		return
	}
	at := 0
	for at < min(len(got), len(want)) && got[at] == want[at] {
		at++
	}
	tb.Fatalf("the results differ from byte %d:\ngot  %.100s\nwant %.100s", at, got[at:], want[at:])
}

// A plainLog is a list of operations, and the results that the rules require, as compact JSON.
type plainLog struct {
	ops, results [][]byte
}

// do appends an operation. The caller must then call want.
func (l *plainLog) do(format string, args ...any) {
	l.ops = append(l.ops, fmt.Appendf(nil, format, args...))
}

// want appends the result of the last operation.
func (l *plainLog) want(format string, args ...any) {
	l.results = append(l.results, fmt.Appendf(nil, format, args...))
}

func jsonArray(elements [][]byte) []byte {
	return fmt.Appendf(nil, "[%s]", bytes.Join(elements, []byte(",")))
}

// manyLocks holds n locks at once, and then releases them.
func manyLocks(log *plainLog, n int) {
	for i := range n {
		log.do(`["acquire",0,"c%d","L%d",60]`, i, i)
		log.want(`["granted",1,60]`)
	}
	for i := range n {
		log.do(`["release",1,"c%d","L%d"]`, i, i)
		log.want(`"released"`)
	}
}

// longQueues queues n clients behind the holder of each of ten locks. Each lock then passes through
// its whole queue.
func longQueues(log *plainLog, n int) {
	const locks = 10
	for lock := range locks {
		log.do(`["acquire",0,"c%d-0","L%d",60]`, lock, lock)
		log.want(`["granted",1,60]`)
		for i := 1; i <= n; i++ {
			log.do(`["acquire",0,"c%d-%d","L%d",60]`, lock, i, lock)
			log.want(`["queued",%d]`, i)
		}
	}
	for i := 0; i <= n; i++ {
		for lock := range locks {
			log.do(`["release",1,"c%d-%d","L%d"]`, lock, i, lock)
			log.want(`"released"`)
		}
	}
}

// sharedHolders lets n readers hold one lock and renew their leases. A writer waits until the last
// of them has released it.
func sharedHolders(log *plainLog, n int) {
	for i := range n {
		log.do(`["acquire",0,"r%d","L",60,"shared"]`, i)
		log.want(`["granted",%d,60]`, i+1)
	}
	log.do(`["acquire",0,"writer","L",60]`)
	log.want(`["queued",1]`)
	for i := range n {
		log.do(`["renew",1,"r%d","L",60]`, i)
		log.want(`["renewed",%d,61]`, i+1)
	}
	for i := range n {
		log.do(`["release",2,"r%d","L"]`, i)
		log.want(`"released"`)
	}
	log.do(`["inspect",2,"L"]`)
	log.want(`{"holders":[["writer","exclusive",%d,62]],"queue":[]}`, n+1)
}

// expiryChain queues n clients that each want a lease of one second. A single operation then moves
// the clock so far that n leases expire, each of which starts the next (T3).
func expiryChain(log *plainLog, n int) {
	log.do(`["acquire",0,"c0","L",1]`)
	log.want(`["granted",1,1]`)
	for i := 1; i <= n; i++ {
		log.do(`["acquire",0,"c%d","L",1]`, i)
		log.want(`["queued",%d]`, i)
	}
	log.do(`["inspect",%d,"L"]`, n)
	log.want(`{"holders":[["c%d","exclusive",%d,%d]],"queue":[]}`, n, n+1, n+1)
}

// waitChain makes each of n clients hold a lock, and all but the first wait for the previous one.
func waitChain(log *plainLog, n int) {
	for i := range n {
		log.do(`["acquire",0,"c%d","L%d",60]`, i, i)
		log.want(`["granted",1,60]`)
	}
	// A client with no waiters cannot be on a cycle, so the engine need not search from it.
	// The odd clients therefore queue first. Each even one then has a waiter, and reaches the whole
	// chain so far.
	for _, first := range []int{1, 2} {
		for i := first; i < n; i += 2 {
			log.do(`["acquire",0,"c%d","L%d",60]`, i, i-1)
			log.want(`["queued",1]`)
		}
	}
}

// waitCycles builds a wait chain, whose first client then asks for the lock of the last. That
// closes a cycle through the whole chain, and the last client is the victim because it is the
// youngest (D4). This repeats until only the first client is left.
func waitCycles(log *plainLog, n int) {
	waitChain(log, n)
	for last := n - 1; last > 0; last-- {
		log.do(`["acquire",0,"c0","L%d",60]`, last)
		log.want(`["granted",2,60,["c%d"]]`, last)
	}
}
