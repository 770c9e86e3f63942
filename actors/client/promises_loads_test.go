package client_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

var (
	backlogSeed  = flag.Uint64("backlog-seed", 1, "the first seed of TestPromisesUnderRandomLoads, or 0 for a fresh one")
	backlogSeeds = flag.Uint64("backlog-seeds", 6, "the number of its seeds")
)

const ms, sec = time.Millisecond, time.Second

// The following methods add requests that never move.

// busyTables gives each replica some jobs of an hour for each of n tables.
func (s *scenario) busyTables(n, each int) {
	s.add(s.replicas*n*each, func(i int) scenarioJob {
		return scenarioJob{at: time.Duration(i) * ms / 4, work: time.Hour, replica: i % s.replicas, writes: names("busy/", i/s.replicas%n)}
	})
}

// pausedPools gives each replica some jobs for each of n paused pools.
func (s *scenario) pausedPools(n, each int) {
	s.add(s.replicas*n*each, func(i int) scenarioJob {
		return scenarioJob{at: time.Duration(i) * ms / 4, replica: i % s.replicas, pool: s.pool(0, "paused/", i/s.replicas%n)}
	})
}

// refusal gives the first replica a backlog at a paused pool, and makes the service refuse one of
// its other jobs.
func (s *scenario) refusal() {
	s.add(300, func(int) scenarioJob { return scenarioJob{pool: s.pool(0, "paused")} })
	s.spikes = append(s.spikes, 2*sec)
	s.add(1, func(int) scenarioJob { return scenarioJob{at: 2500 * ms, writes: names("refused")} })
	s.settled = 5 * sec
}

// tenants adds a burst of long jobs for each of n tenants, one tenant per second. A job needs one
// of its tenant's two slots, and a table of its own.
func (s *scenario) tenants(n int) {
	const each = 150
	s.add(n*each, func(i int) scenarioJob {
		j := scenarioJob{at: time.Duration(i/each) * sec, work: time.Hour, writes: names("own/", i)}
		j.pool = s.pool(2, "tenant/", i/each)
		return j
	})
}

// shortJobs adds a burst that takes a pool of 64 about 3.3 s, and ends the scenario after it.
func (s *scenario) shortJobs(at time.Duration, tables func(i int) (writes, reads []string)) {
	s.add(2000, func(i int) scenarioJob {
		j := scenarioJob{at: at, work: 100 * ms, pool: s.pool(64, "db"), maxWait: 4 * sec}
		if tables != nil {
			j.writes, j.reads = tables(i)
		}
		return j
	})
	s.end = at + 5*sec
}

// sharedBacklog spreads jobs of about a second for one pool over all replicas.
func (s *scenario) sharedBacklog(jobs, size int, reads []string) {
	s.add(jobs, func(i int) scenarioJob {
		return scenarioJob{
			at: time.Duration(i) * ms, work: 500*ms + time.Duration(i%997)*ms,
			replica: i % s.replicas, pool: s.pool(size, "db"), reads: reads,
		}
	})
}

func inputs(n int) (tables []string) {
	for i := range n {
		tables = append(tables, fmt.Sprint("input/", i))
	}
	return tables
}

// Each of these loads is aimed at one rule of the backlog. Random loads rarely find such defects.
var aimedLoads = []struct {
	name     string
	slow     bool
	replicas int
	build    func(s *scenario)
}{
	{name: "a free pool soon after a refusal", replicas: 1, build: func(s *scenario) {
		s.refusal()
		s.shortJobs(6*sec, nil)
	}},
	{name: "a free pool beside 600 busy tables", replicas: 1, build: func(s *scenario) {
		s.busyTables(600, 3)
		s.shortJobs(3*sec, nil)
	}},
	{name: "a free pool and a common input beside 100 paused pools", replicas: 1, build: func(s *scenario) {
		s.pausedPools(100, 10)
		s.shortJobs(3*sec, func(i int) (writes, reads []string) { return names("own/", i), inputs(1) })
	}},
	{name: "very short jobs with a common input beside 600 busy tables", replicas: 1, build: func(s *scenario) {
		s.busyTables(600, 2)
		s.add(2000, func(i int) scenarioJob {
			return scenarioJob{at: 3 * sec, work: 20 * ms, writes: names("own/", i), reads: inputs(1), maxWait: 2 * sec}
		})
		s.end = 6 * sec
	}},
	{name: "a free pool for jobs with 20 tables beside 600 busy tables", slow: true, replicas: 1, build: func(s *scenario) {
		s.busyTables(600, 2)
		s.shortJobs(3*sec, func(i int) (writes, reads []string) {
			for _, input := range inputs(20) {
				writes = append(writes, fmt.Sprint(input, "/", i))
			}
			return writes, nil
		})
	}},
	{name: "a pool of 1,000", replicas: 1, build: func(s *scenario) {
		s.add(3000, func(int) scenarioJob { return scenarioJob{work: time.Minute, pool: s.pool(1000, "db")} })
		s.end = 5 * sec
	}},
	{name: "writers that outlive the readers of six tables", slow: true, replicas: 1, build: func(s *scenario) {
		s.add(6*800, func(i int) scenarioJob {
			at, table := time.Duration(i/800)*3*sec, names("table/", i/800)
			if i%800 < 400 {
				return scenarioJob{at: at, work: 2 * sec, reads: table}
			}
			return scenarioJob{at: at + sec, work: time.Hour, writes: append(table, names("own/", i)...)}
		})
		s.end = 20 * sec
	}},
	{name: "40 tenants", replicas: 1, build: func(s *scenario) {
		s.tenants(40)
		s.end = 50 * sec
	}},
	{name: "three replicas with 200 busy tables", replicas: 3, build: func(s *scenario) {
		s.busyTables(200, 6)
		s.end = 7 * sec
	}},
	{name: "writers behind long readers of many tables", replicas: 1, build: func(s *scenario) {
		s.add(100, func(int) scenarioJob { return scenarioJob{work: time.Hour, reads: inputs(30)} })
		s.add(3000, func(i int) scenarioJob { return scenarioJob{at: ms, writes: names("input/", i%30)} })
		s.end = 7 * sec
	}},
	{name: "few jobs are left behind a backlog", replicas: 1, build: func(s *scenario) {
		s.add(1000, func(int) scenarioJob { return scenarioJob{work: 10 * ms, pool: s.pool(8, "db")} })
		s.pausedPools(1, 90)
		s.end = 6 * sec
	}},
	{name: "a rival's backlog long after a refusal", slow: true, replicas: 2, build: func(s *scenario) {
		s.refusal()
		const later = recoveryTime + 5*sec
		s.add(1000, func(int) scenarioJob { return scenarioJob{at: later, replica: 1, work: sec, pool: s.pool(16, "db")} })
		s.add(100, func(int) scenarioJob { return scenarioJob{at: later + 5*sec, work: sec, pool: "db", maxWait: 25 * sec} })
		s.end = later + 31*sec
	}},
	{name: "a burst for free locks after a refusal", slow: true, replicas: 1, build: func(s *scenario) {
		s.refusal()
		s.add(3000, func(i int) scenarioJob {
			return scenarioJob{at: 6 * sec, work: 10 * ms, writes: names("own/", i), maxWait: maxFreeLockWait}
		})
		s.end = 10 * sec
	}},
	{name: "a burst for free locks after 20 tenants", slow: true, replicas: 1, build: func(s *scenario) {
		s.tenants(20)
		s.add(3000, func(i int) scenarioJob {
			return scenarioJob{at: 24 * sec, writes: append(names("a/", i), names("b/", i)...), maxWait: maxFreeLockWait}
		})
		s.end = 28 * sec
	}},
	{name: "bursts for busy tables that sort last", slow: true, replicas: 1, build: func(s *scenario) {
		s.add(40*150, func(i int) scenarioJob {
			return scenarioJob{at: time.Duration(i/150) * sec, work: time.Hour, writes: append(names("own/", i), names("z/", i/150)...)}
		})
		s.end = 45 * sec
	}},
	{name: "a pool behind a burst for 600 busy tables", slow: true, replicas: 1, build: func(s *scenario) {
		s.add(1800, func(i int) scenarioJob {
			return scenarioJob{work: time.Hour, writes: names("busy/", i%600), pool: s.pool(700, "db")}
		})
		s.add(100, func(i int) scenarioJob { return scenarioJob{at: sec, work: sec, writes: names("own/", i), pool: "db"} })
		s.end = 30 * sec
	}},
	{name: "500 paused pools", slow: true, replicas: 1, build: func(s *scenario) {
		s.pausedPools(500, 6)
		s.end = 20 * sec
	}},
	{name: "three replicas with 200 paused pools", slow: true, replicas: 3, build: func(s *scenario) {
		s.pausedPools(200, 6)
		s.end = 20 * sec
	}},
	{name: "three replicas at a paused pool", slow: true, replicas: 3, build: func(s *scenario) {
		s.pausedPools(1, 800)
		s.end = 20 * sec
	}},
	{name: "jobs whose locks fill the quota of leases", slow: true, replicas: 1, build: func(s *scenario) {
		s.sharedBacklog(600, 8, inputs(39))
		s.settled = 20 * sec
		s.end = 30 * sec
	}},
	{name: "twelve replicas at one pool", slow: true, replicas: 12, build: func(s *scenario) {
		s.sharedBacklog(3600, 8, nil)
		s.settled = 25 * sec
		s.end = 40 * sec
	}},
	{name: "a latecomer to a crowded pool", slow: true, replicas: 2, build: func(s *scenario) {
		s.add(3000, func(int) scenarioJob { return scenarioJob{work: sec, pool: s.pool(8, "db")} })
		s.add(50, func(int) scenarioJob {
			return scenarioJob{at: 10 * sec, replica: 1, work: sec, pool: "db", maxWait: 45 * sec}
		})
		s.end = 56 * sec
	}},
}

func TestPromisesUnderAimedLoads(t *testing.T) {
	for _, load := range sized(aimedLoads[:1], aimedLoads) {
		if load.slow && !integration {
			continue
		}
		t.Run(load.name, func(t *testing.T) {
			s := &scenario{replicas: load.replicas}
			load.build(s)
			s.run(t)
		})
	}
}

// A seed fixes the load, but not the order in which goroutines run.
func TestPromisesUnderRandomLoads(t *testing.T) {
	first := *backlogSeed
	if first == 0 {
		first = rand.Uint64N(1e9)
	}
	for i := range sized(1, *backlogSeeds) {
		t.Run(fmt.Sprint(first+i), randomScenario(first+i).run)
	}
}

// randomScenario returns a load that fits into the quotas if the promised limit of sessions holds.
func randomScenario(seed uint64) *scenario {
	random := rand.New(rand.NewPCG(seed, 0))
	pick := func(values ...int) int { return values[random.IntN(len(values))] }
	s := &scenario{replicas: pick(1, 2), end: 40 * sec}
	var pools []string
	for i, n := 0, pick(1, 2, 8, 40); i < n; i++ {
		pools = append(pools, s.pool(min(pick(0, 2, 4, 16, 64), 160/n), "pool/", i))
	}
	tables := pick(20, 150, 1_000_000)
	for range sized(1, pick(2, 4, 6)) {
		at := time.Duration(random.IntN(15)) * sec
		gap := time.Duration(pick(0, 0, 20)) * ms
		work := time.Duration(pick(100, 1000, 5000, 600_000)) * ms
		replica := random.IntN(s.replicas)
		pool, spread := random.IntN(len(pools)), pick(0, 1)
		writes, reads := pick(0, 1, 1), pick(0, 0, 1)
		s.add(pick(50, 300, 800), func(i int) scenarioJob {
			j := scenarioJob{at: at + time.Duration(i)*gap, replica: replica, pool: pools[(pool+spread*i)%len(pools)]}
			j.work = work/2 + time.Duration(random.Int64N(int64(work)))
			table := random.IntN(tables)
			j.writes = names("table/", table)[:writes]
			j.reads = names("table/", (table+1+random.IntN(tables-1))%tables)[:reads]
			return j
		})
	}
	if random.IntN(3) == 0 {
		s.spikes = append(s.spikes, time.Duration(random.IntN(15))*sec)
		s.settled = s.spikes[0] + 5*sec
	}
	return s
}
