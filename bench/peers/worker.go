//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"time"

	"github.com/leasekeeper/lkactor/bench/internal/harness"
)

// This file runs the jobs of the fleet benchmark in worker processes, which are copies of this
// program. Each job holds one lock, and each worker reports its totals on standard output.

const (
	// planVariable holds a plan in JSON, and makes this program a worker.
	planVariable = "PEERS_PLAN"
	// jobsPerWorker keeps a worker's own run queue from being what the benchmark measures.
	jobsPerWorker  = 1250
	reportInterval = 250 * time.Millisecond
	// startTimeout is how long a job tries to get its lock, as "lkactor run" does by default.
	startTimeout = 30 * time.Second
	// startPause separates a job's attempts if its client gives up before startTimeout.
	startPause = time.Second
)

// A plan tells a worker process which jobs to run.
type plan struct {
	Service      int
	Endpoints    []string
	Certificates string // a directory, or empty for no TLS
	Prefix       string // of the lock names
	Jobs         int
	Ramp         time.Duration // the jobs are due evenly over this time
	MaxStarting  int           // the most jobs that make their first start at the same time
	Restart      bool          // whether a job starts again after it has failed or lost its lock
}

// A tally describes some jobs since they were launched.
type tally struct {
	// These fields cover only the first start of each job.
	Started   int
	Failed    int // did not start within startTimeout
	Slowest   time.Duration
	Deadlines []int64 // of the leases that are still held, in Unix milliseconds; 0 for the others

	// These fields include the restarts.
	Holding  int
	Losses   int
	Renewals int
}

func (t *tally) add(other tally) {
	t.Started += other.Started
	t.Failed += other.Failed
	t.Slowest = max(t.Slowest, other.Slowest)
	t.Deadlines = append(t.Deadlines, other.Deadlines...)
	t.Holding += other.Holding
	t.Losses += other.Losses
	t.Renewals += other.Renewals
}

// heldBeyond returns the number of jobs whose first lease is known to last beyond end. An
// overloaded worker reports losses late, so the absence of a loss proves nothing.
func (t *tally) heldBeyond(end time.Time) (n int) {
	for _, deadline := range t.Deadlines {
		if deadline > end.UnixMilli() {
			n++
		}
	}
	return n
}

// A worker is a process that runs jobs, each with its own client.
type worker struct {
	plan
	tls      *tls.Config
	starting chan struct{} // a semaphore of size MaxStarting

	mu    sync.Mutex
	tally tally
}

// work runs a plan and prints the tally regularly. It returns only if it fails.
func work(encoded string) (err error) {
	w := new(worker)
	if err := json.Unmarshal([]byte(encoded), &w.plan); err != nil {
		return err
	}
	if w.Certificates != "" {
		w.tls, err = clientTLS(w.Certificates)
		if err != nil {
			return err
		}
	}
	w.starting = make(chan struct{}, w.MaxStarting)
	w.tally.Deadlines = make([]int64, w.Jobs)
	began := time.Now()
	for job := range w.Jobs {
		delay := w.Ramp * time.Duration(job) / time.Duration(w.Jobs)
		due := began.Add(delay)
		time.AfterFunc(time.Until(due), func() { w.run(job, due) })
	}

	out := json.NewEncoder(os.Stdout)
	for err == nil {
		time.Sleep(reportInterval)
		var snapshot tally
		w.update(func(t *tally) { snapshot.add(*t) })
		err = out.Encode(snapshot)
	}
	return err
}

func (w *worker) update(f func(*tally)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f(&w.tally)
}

func (w *worker) run(job int, due time.Time) {
	lock := fmt.Sprint(w.Prefix, "/", job)
	w.starting <- struct{}{}
	s, stop := w.start(lock)
	<-w.starting
	if s == nil {
		w.update(func(t *tally) { t.Failed++ })
	} else {
		w.update(func(t *tally) {
			t.Started++
			t.Slowest = max(t.Slowest, time.Since(due))
		})
		w.hold(s, &w.tally.Deadlines[job])
		go stop()
	}

	for w.Restart {
		if s, stop := w.start(lock); s != nil {
			w.hold(s, new(int64))
			go stop()
		}
	}
}

// hold returns when s has lost its lock. It keeps the deadline up to date, under w.mu.
func (w *worker) hold(s session, deadline *int64) {
	w.update(func(t *tally) { t.Holding++ })
	s.hold(func(next time.Time) {
		w.update(func(t *tally) {
			t.Renewals++
			*deadline = next.UnixMilli()
		})
	})
	w.update(func(t *tally) {
		t.Holding--
		t.Losses++
		*deadline = 0
	})
}

// start returns a session that holds the lock, and a function that closes it and its client. It
// returns nil after startTimeout.
func (w *worker) start(lock string) (s session, stop func()) {
	// An etcd session ends with its context, so the timeout must not outlive this call.
	ctx, cancel := context.WithCancel(context.Background())
	timeout := time.AfterFunc(startTimeout, cancel)
	defer timeout.Stop()
	dial := pair[func(context.Context, []string, *tls.Config) (conn, error)]{dialLkactor, dialEtcd}[w.Service]
	for ; ctx.Err() == nil; harness.Sleep(ctx, startPause) {
		c, err := dial(ctx, w.Endpoints, w.tls)
		if err != nil {
			continue
		}
		s, err := c.open(ctx)
		if err != nil {
			go c.Close()
			continue
		}
		stop := func() {
			_ = s.Close()
			_ = c.Close()
		}
		if s.acquire(ctx, lock) == nil {
			return s, stop
		}
		go stop()
	}
	return nil, nil
}

// A pool is the worker processes that share one plan. Its zero value has no workers.
type pool struct {
	workers []*exec.Cmd
	readers sync.WaitGroup

	mu     sync.Mutex
	latest []tally // by worker
	err    error   // set once a worker has exited
}

// launch divides the jobs of a plan among new workers. The caller must stop the pool.
func (p *pool) launch(ctx context.Context, whole plan) error {
	n := min(whole.Jobs, max(2, (whole.Jobs+jobsPerWorker-1)/jobsPerWorker))
	p.latest = make([]tally, n)
	for i := range n {
		part := whole
		part.Prefix = fmt.Sprint(whole.Prefix, "/", i)
		part.Jobs = (whole.Jobs + i) / n
		part.MaxStarting = (whole.MaxStarting + n - 1) / n
		encoded, _ := json.Marshal(part) // cannot fail
		cmd := harness.Command(ctx, "/proc/self/exe")
		// A job with a process of its own rarely collects garbage, because its heap is tiny.
		cmd.Env = append(os.Environ(), planVariable+"="+string(encoded), "GOMAXPROCS=1", "GOGC=300")
		cmd.Stderr = os.Stderr
		out, err := cmd.StdoutPipe()
		if err != nil {
			return err
		}
		if err := cmd.Start(); err != nil {
			return err
		}
		p.workers = append(p.workers, cmd)
		p.readers.Go(func() { p.read(i, json.NewDecoder(out)) })
	}
	return nil
}

func (p *pool) read(worker int, reports *json.Decoder) {
	for {
		var t tally
		err := reports.Decode(&t)
		p.mu.Lock()
		if err != nil {
			p.err = errors.New("a worker has exited")
			p.mu.Unlock()
			return
		}
		p.latest[worker] = t
		p.mu.Unlock()
	}
}

// tally returns the sum of the latest reports.
func (p *pool) tally() (sum tally, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, t := range p.latest {
		sum.add(t)
	}
	return sum, p.err
}

// stop kills the workers. It may be called again.
func (p *pool) stop() {
	for _, cmd := range p.workers {
		_ = cmd.Process.Kill()
	}
	p.readers.Wait()
	for _, cmd := range p.workers {
		_ = cmd.Wait()
	}
	p.workers = nil
}
