//go:build integration

package bench_test

import (
	"flag"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

var heldLocks = flag.Int("held-locks", 100_000, "Console: the number of held locks, at least 1000")

const (
	// consoleInterval is the time between two refreshes of a page, as in the console's poll.js.
	consoleInterval = 2 * time.Second
	// pairPeriod is the length of each period in a pair of measurements. It is shorter than
	// consoleInterval, which yields more pairs and less noise in each.
	pairPeriod = 200 * time.Millisecond
)

// BenchmarkConsolePages measures the API calls behind each page of the console, one after another.
func BenchmarkConsolePages(b *testing.B) { consolePages(b, *heldLocks) }

// BenchmarkConsoleOverhead measures the throughput that 64 clients lose while all pages of the
// console are open at once. Each iteration measures two periods, in alternating order: one in which
// every page is refreshed, and one without refreshes.
//
// It reports the cycles lost to one refresh, as a percentage of the cycles that the clients
// complete in one consoleInterval. It also reports the margin of the 95 % confidence interval.
func BenchmarkConsoleOverhead(b *testing.B) { consoleOverhead(b, *heldLocks) }

func consolePages(b *testing.B, locks int) {
	address, pages := startBusyServer(b, locks)
	for _, page := range pages {
		b.Run("page="+page.name, func(b *testing.B) {
			var slowest time.Duration
			for b.Loop() {
				start := time.Now()
				page.refresh(b, address)
				slowest = max(slowest, time.Since(start))
			}
			b.ReportMetric(slowest.Seconds()*1000, "max-ms")
		})
	}
}

func consoleOverhead(b *testing.B, locks int) {
	address, pages := startBusyServer(b, locks)
	c, err := client.Dial(b.Context(), client.Config{Endpoints: []string{address}})
	if err != nil {
		b.Fatal(err)
	}
	defer c.Close()

	var cycles atomic.Int64
	var stop atomic.Bool
	var callers sync.WaitGroup
	defer callers.Wait()
	defer stop.Store(true)
	for i := range 64 {
		s, err := c.NewSession(b.Context(), "bench", client.SessionTTL(time.Hour))
		if err != nil {
			b.Fatal(err)
		}
		callers.Go(func() {
			for !stop.Load() {
				l, err := s.Acquire(b.Context(), fmt.Sprint("own/", i))
				if err != nil {
					b.Error(err)
					return
				}
				if err := l.Release(b.Context()); err != nil {
					b.Error(err)
					return
				}
				cycles.Add(1)
			}
		})
	}

	measure := func(open []consolePage) (done, seconds float64) {
		start := time.Now()
		before := cycles.Load()
		for _, page := range open {
			page.refresh(b, address)
		}
		time.Sleep(pairPeriod - time.Since(start))
		return float64(cycles.Load() - before), time.Since(start).Seconds()
	}

	measure(pages) // warm up
	var pairs, rates, lost, lostSquares float64
	for b.Loop() {
		var doneWithout, secondsWithout, doneWith, secondsWith float64
		if int(pairs)%2 == 0 {
			doneWithout, secondsWithout = measure(nil)
			doneWith, secondsWith = measure(pages)
		} else {
			doneWith, secondsWith = measure(pages)
			doneWithout, secondsWithout = measure(nil)
		}
		rate := doneWithout / secondsWithout
		loss := rate*secondsWith - doneWith
		rates += rate
		lost += loss
		lostSquares += loss * loss
		pairs++
	}

	mean := lost / pairs
	variance := lostSquares/pairs - mean*mean
	margin := 1.96 * math.Sqrt(variance/pairs)
	cyclesPerInterval := rates / pairs * consoleInterval.Seconds()
	percent := 100 / cyclesPerInterval
	b.ReportMetric(mean*percent, "%lost")
	b.ReportMetric(margin*percent, "%margin")
}

// A consolePage lists the calls of a page's load function, each as "METHOD BODY".
type consolePage struct {
	name  string
	calls []string
}

func (p consolePage) refresh(b *testing.B, address string) {
	for _, call := range append([]string{"GetUser {}"}, p.calls...) {
		method, body, _ := strings.Cut(call, " ")
		url := "http://" + address + "/lkactor.v1.LockService/" + method
		resp, err := http.Post(url, "application/json", strings.NewReader(body))
		if err != nil {
			b.Fatal(err)
		}
		_, err = io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
		if err != nil || resp.StatusCode != http.StatusOK {
			b.Fatalf("%s: %s: %v", call, resp.Status, err)
		}
	}
}

// startBusyServer starts an in-memory server on which sessions hold 100 locks each. Every 20th lock
// has a waiter, and eight sessions form a wait chain. There are also 1,000 expiries.
func startBusyServer(b *testing.B, locks int) (address string, pages []consolePage) {
	if locks < 1000 {
		b.Fatal("-held-locks must be at least 1000")
	}
	engine := startEngine(b, systemtest.New(b), actors.Config{})
	send := func(req *pb.Request) *pb.Response {
		resp, err := engine.Transport().RoundTrip(b.Context(), req)
		if err != nil || resp.GetError() != nil {
			b.Fatal(err, resp)
		}
		return resp
	}
	open := func(name string) string {
		metadata := map[string]string{"host": "host-" + name, "pid": "4242"}
		req := &pb.OpenSessionRequest{Name: name, Ttl: durationpb.New(time.Hour), Metadata: metadata}
		return send(&pb.Request{Op: &pb.Request_OpenSession{OpenSession: req}}).GetOpenSession().SessionId
	}
	var seq uint64
	acquire := func(id, lock string, ttl time.Duration) {
		seq++
		req := &pb.AcquireRequest{
			SessionId:   id,
			Seq:         seq,
			Lock:        lock,
			Ttl:         durationpb.New(ttl),
			PollTimeout: durationpb.New(0),
		}
		send(&pb.Request{Op: &pb.Request_Acquire{Acquire: req}})
	}

	var holders []string
	for i := range locks {
		if i%100 == 0 {
			name := fmt.Sprint("holder-", i/100)
			holders = append(holders, open(name))
		}
		acquire(holders[i/100], fmt.Sprint("held/", i), 0)
		if i%20 == 0 {
			waiter := open(fmt.Sprint("waiter-", i))
			acquire(waiter, fmt.Sprint("held/", i), 0)
		}
	}
	for i := range 1000 {
		acquire(holders[0], fmt.Sprint("expired/", i), time.Millisecond)
	}
	for i := 1; i <= 8; i++ {
		acquire(holders[i], fmt.Sprint("held/", 100*(i-1)), 0)
	}

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	s := server.New(engine, server.Config{})
	go s.Serve(l)
	b.Cleanup(func() { _ = s.Close() })
	session := fmt.Sprintf(`{"sessionId": %q}`, holders[8])
	return l.Addr().String(), []consolePage{
		{"overview", []string{`GetStats {}`, `ListProblems {"pageSize": 2}`}},
		{"locks", []string{`ListLocks {"pageSize": 50}`}},
		{"sessions", []string{`ListSessions {"pageSize": 50}`}},
		{"search", []string{
			`ListLocks {"prefix": "h", "pageSize": 10}`,
			`ListSessions {"prefix": "h", "pageSize": 10}`,
		}},
		{"lock", []string{
			`GetLock {"lock": "held/700", "timeline": true}`,
			`ListProblems {"lock": "held/700"}`,
			"GetWaitChain " + session,
		}},
		{"session", []string{"GetSession " + session, "GetWaitChain " + session, "ListProblems " + session}},
		{"problems", []string{`ListProblems {"pageSize": 50}`}},
	}
}

// TestConsoleBenchmarks runs one iteration of each benchmark on a small server.
func TestConsoleBenchmarks(t *testing.T) {
	output := runBenchmarks(t, "Console", "-held-locks=1000")
	for _, unit := range []string{"max-ms", "%lost"} {
		if !strings.Contains(output, unit) {
			t.Errorf("the output lacks %s:\n%s", unit, output)
		}
	}
}
