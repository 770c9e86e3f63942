//go:build linux && integration

package network

import (
	"cmp"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
)

// The leader's machine goes silent, and the jobs are far away.
func TestDistantFailover(t *testing.T) {
	// Beyond lossless, random packet loss may cost one job in 20.
	const lossless = 150 * time.Millisecond
	t.Parallel()
	for _, rtt := range parseDurations(t, cmp.Or(*rttFlag, "150ms,300ms")) {
		t.Run(rtt.String(), func(t *testing.T) {
			forEachTransport(t, func(t *testing.T, transport transport) {
				c := startCluster(t, transport, distant(rtt))
				c.startJobs(allKinds)
				maxLost := 0
				if rtt > lossless {
					maxLost = *jobsFlag / 20
				}
				c.wantSurvival(c.silenceLeader(), maxLost)
			})
		})
	}
}

func distant(rtt time.Duration) geography {
	return geography{jobRTT: rtt, memberRTT: *memberRTTFlag, loss: *lossFlag}
}

// silenceLeader cuts off the leader while the next keepalive is on its way, which is the worst time
// for that job, and returns the time. Without random loss, it also starts the loss of badStarts.
func (c *cluster) silenceLeader() time.Time {
	leader := c.leader()
	began := make(chan time.Time, 1)
	silent := false
	isBadStart := badStarts()
	c.setFault(func(p packet) bool {
		if !silent && p.from.role == jobRole && p.hasPayload {
			silent = true
			began <- time.Now()
		}
		if c.geography.loss == 0 && isBadStart(p) {
			return true
		}
		return silent && (p.from == leader.host || p.to == leader.host)
	})
	select {
	case at := <-began:
		return at
	case <-time.After(testTimeout):
		c.t.Fatal("no job sends keepalives")
		return time.Time{}
	}
}

// badStarts returns a fault with which each new connection of a job loses its first SYN and its
// first data. That is repeatable, and worse than what a loss of 1% does to all but a few jobs.
func badStarts() func(packet) bool {
	lostSYN := make(map[connection]bool)
	lostData := make(map[connection]bool)
	return func(p packet) bool {
		switch {
		case p.from.role != jobRole:
			return false
		case p.syn && !lostSYN[p.connection]:
			lostSYN[p.connection] = true
			return true
		case p.hasPayload && lostSYN[p.connection] && !lostData[p.connection]:
			lostData[p.connection] = true
			return true
		}
		return false
	}
}

// TestSafeTTL prints how many jobs of "lkactor run" are lost with each TTL and round trip, if the
// leader's machine goes silent. An asterisk marks where a job was warned about its TTL.
func TestSafeTTL(t *testing.T) {
	if *ttlFlag == "" {
		t.Skip("this is a measurement; start it with -ttl")
	}
	rtts := parseDurations(t, cmp.Or(*rttFlag, "0s,50ms,150ms,300ms,600ms"))
	ttls := parseDurations(t, *ttlFlag)
	table := &ttlTable{rtts: rtts, ttls: ttls, cells: make(map[ttlCase]ttlResult)}

	// With more jobs at once, the table would show the overload of this machine.
	const maxJobsPerCPU = 36
	jobsPerFailover := *jobsFlag * len(ttls)
	var failovers errgroup.Group
	failovers.SetLimit(max(1, maxJobsPerCPU*runtime.NumCPU()/jobsPerFailover))
	for _, rtt := range slices.Repeat(rtts, *runsFlag) {
		failovers.Go(func() error {
			t.Run(rtt.String(), func(t *testing.T) { table.measure(t, rtt) })
			return nil
		})
	}
	failovers.Wait()
	fmt.Print(table)
}

type ttlTable struct {
	rtts, ttls []time.Duration

	mu    sync.Mutex
	cells map[ttlCase]ttlResult
}

type ttlCase struct {
	rtt time.Duration
	ttl string // the name of the jobs' kind
}

type ttlResult struct {
	jobs, lost int
	warned     bool
}

// measure adds the results of one failover to a row.
func (table *ttlTable) measure(t *testing.T, rtt time.Duration) {
	var kinds []kind
	var longest time.Duration
	for _, ttl := range table.ttls {
		kinds = append(kinds, runKind(ttl.String(), "--ttl", ttl.String()))
		longest = max(longest, ttl)
	}
	c := startCluster(t, withTLS, distant(rtt))
	c.startJobs(kinds)
	c.silenceLeader()
	time.Sleep(longest)
	for ttl, jobs := range c.finishJobs() {
		t.Logf("lost %d jobs with a TTL of %s; the first:\n%s", len(jobs), ttl, &jobs[0].output)
	}

	table.mu.Lock()
	defer table.mu.Unlock()
	for _, j := range c.jobs {
		cell := table.cells[ttlCase{rtt, j.kind}]
		cell.jobs++
		if j.err != nil {
			cell.lost++
		}
		cell.warned = cell.warned || strings.Contains(j.output.String(), "too short")
		table.cells[ttlCase{rtt, j.kind}] = cell
	}
}

// String returns the table in Markdown.
func (table *ttlTable) String() string {
	var b strings.Builder
	b.WriteString("| Round trip |")
	for _, ttl := range table.ttls {
		fmt.Fprintf(&b, " TTL %v |", ttl)
	}
	b.WriteString("\n|---|" + strings.Repeat("---|", len(table.ttls)))
	for _, rtt := range table.rtts {
		fmt.Fprintf(&b, "\n| %v |", rtt)
		for _, ttl := range table.ttls {
			cell := table.cells[ttlCase{rtt, ttl.String()}]
			fmt.Fprintf(&b, " %d of %d", cell.lost, cell.jobs)
			if cell.warned {
				b.WriteString(" *")
			}
			b.WriteString(" |")
		}
	}
	return b.String() + "\n"
}

func parseDurations(t *testing.T, list string) (durations []time.Duration) {
	for text := range strings.SplitSeq(list, ",") {
		d, err := time.ParseDuration(text)
		check(t, err)
		durations = append(durations, d)
	}
	return durations
}
