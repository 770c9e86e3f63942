// Package demo implements "lkactor demo", which runs a small fleet of jobs against a lock server
// and narrates what happens.
package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	beat       = time.Second // how long a job works
	frozenTTL  = 3 * time.Second
	frozenLock = "exports/daily"
)

// A Fleet is a set of jobs. The narration reports the responses that they get.
type Fleet struct {
	client *client.Client
	direct client.Transport
	out    *log.Logger
}

// New returns a fleet that writes its narration to out. Its jobs use c, except for the one that
// freezes, which sends its requests through direct. Closing c ends their sessions.
func New(c *client.Client, direct client.Transport, out io.Writer) *Fleet {
	return &Fleet{client: c, direct: direct, out: log.New(out, "", 0)}
}

// Play plays four scenes, which take about 15 s.
func (f *Fleet) Play(ctx context.Context) error {
	scenes := []struct {
		title string
		play  func(context.Context) error
	}{
		{"A queue: jobs get the lock in order, each with a higher token.", f.queue},
		{"A frozen job: its lease expires, and its late write is rejected.", f.frozenJob},
		{"A deadlock: the younger job is aborted, and the older one finishes.", f.deadlock},
		{"A semaphore: four jobs share two GPUs.", f.semaphore},
	}
	for i, scene := range scenes {
		f.out.Printf("\n%d. %s", i+1, scene.title)
		if err := scene.play(ctx); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// Idle keeps some jobs busy, without narration, until ctx is done. These jobs do not use
// frozenLock, so they do not push the frozen job off that lock's timeline.
func (f *Fleet) Idle(ctx context.Context) {
	quiet := New(f.client, f.direct, io.Discard)
	var jobs sync.WaitGroup
	repeat := func(name string, work time.Duration, locks []string, opts ...client.Option) {
		jobs.Go(func() {
			for sleep(ctx, beat/10) == nil {
				// A visitor may revoke the job in the console. It then starts again.
				_ = quiet.job(ctx, name, work/2+rand.N(work), locks, opts...)
			}
		})
		_ = sleep(ctx, beat/10) // so that the jobs first arrive in this order
	}
	repeat("loader", time.Minute, []string{"warehouse"})
	repeat("report", 2*beat, []string{"reports/weekly", "warehouse"})
	repeat("mailer", 2*beat, []string{"reports/weekly"})
	for _, x := range "abc" {
		repeat("index-"+string(x), beat, []string{"search/index"})
		repeat("train-"+string(x), 4*beat, []string{"gpus"}, client.Limit(2))
	}
	jobs.Wait()
}

func (f *Fleet) queue(ctx context.Context) error {
	return together(ctx, 3, func(ctx context.Context, i int) error {
		return f.job(ctx, fmt.Sprintf("report-%d", i), beat, []string{"reports/daily"})
	})
}

func (f *Fleet) semaphore(ctx context.Context) error {
	return together(ctx, 4, func(ctx context.Context, i int) error {
		return f.job(ctx, fmt.Sprintf("train-%d", i), 3*beat/2, []string{"gpus"}, client.Limit(2))
	})
}

func (f *Fleet) frozenJob(ctx context.Context) error {
	const lock = frozenLock
	link := &freezer{Transport: f.direct}
	frozen := client.New(link)
	defer frozen.Close()
	defer link.frozen.Store(false)

	a, err := f.start(ctx, frozen, "etl-a", client.SessionTTL(frozenTTL))
	if err != nil {
		return err
	}
	stale, err := a.acquire(ctx, lock)
	if err != nil {
		return err
	}
	link.frozen.Store(true)
	a.say("freezes, and sends no keepalives; its TTL is %v", frozenTTL)

	b, err := f.start(ctx, f.client, "etl-b")
	if err != nil {
		return err
	}
	defer b.Close()
	current, err := b.acquire(ctx, lock)
	if err != nil {
		return err
	}
	if err := f.client.Write(ctx, lock, "total", "1042", current.Token()); err != nil {
		return err
	}
	b.say("writes with token %d: accepted", current.Token())
	if err := sleep(ctx, beat); err != nil {
		return err
	}

	link.frozen.Store(false)
	err = frozen.Write(ctx, lock, "total", "17", stale.Token())
	if err == nil {
		return errors.New("the late write was accepted")
	}
	if !errors.Is(err, client.ErrStaleToken) {
		return err
	}
	a.say("wakes up and writes with token %d: rejected as stale", stale.Token())
	return sleep(ctx, beat)
}

func (f *Fleet) deadlock(ctx context.Context) error {
	jobs := []struct{ name, first, second string }{
		{"billing", "accounts", "ledger"},
		{"payroll", "ledger", "accounts"},
	}
	var holding sync.WaitGroup
	holding.Add(len(jobs))
	return together(ctx, len(jobs), func(ctx context.Context, i int) error {
		plan := jobs[i-1]
		j, err := f.start(ctx, f.client, plan.name)
		if err == nil {
			defer j.Close()
			_, err = j.acquire(ctx, plan.first)
		}
		// A job that has failed must get here too, or the other would wait forever.
		holding.Done()
		holding.Wait()
		if err != nil {
			return err
		}

		if err := sleep(ctx, time.Duration(i)*beat*2/3); err != nil {
			return err
		}
		_, err = j.acquire(ctx, plan.second)
		if errors.Is(err, client.ErrDeadlock) {
			j.say("is the deadlock victim, and releases %s", plan.first)
			return nil
		}
		if err != nil {
			return err
		}
		return sleep(ctx, beat)
	})
}

// job opens a session, acquires the locks in order, and holds them until its work is done or a
// lease is lost.
func (f *Fleet) job(ctx context.Context, name string, work time.Duration, locks []string, opts ...client.Option) error {
	j, err := f.start(ctx, f.client, name)
	if err != nil {
		return err
	}
	defer j.Close()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	for _, lock := range locks {
		l, err := j.acquire(ctx, lock, opts...)
		if err != nil {
			return err
		}
		context.AfterFunc(l.Context(), stop)
	}
	if sleep(ctx, work) == nil {
		j.say("is done")
	}
	return nil
}

// A job is a session that narrates its requests.
type job struct {
	*client.Session
	name string
	out  *log.Logger
}

func (f *Fleet) start(ctx context.Context, c *client.Client, name string, opts ...client.SessionOption) (*job, error) {
	host := fmt.Sprintf("worker-%d", 1+rand.N(4))
	metadata := client.Metadata(map[string]string{pb.MetadataHost: host})
	s, err := c.NewSession(ctx, name, append(opts, metadata)...)
	return &job{Session: s, name: name, out: f.out}, err
}

func (j *job) say(format string, args ...any) {
	j.out.Printf("   %-9s %s", j.name, fmt.Sprintf(format, args...))
}

func (j *job) acquire(ctx context.Context, lock string, opts ...client.Option) (*client.Lease, error) {
	var position uint32
	onWait := client.OnWait(func(_ string, _ time.Duration, r *pb.AcquireResponse) {
		if r.Position > 0 && r.Position != position {
			j.say("waits for %s at position %d", lock, r.Position)
		}
		position = r.Position
	})
	l, err := j.Acquire(ctx, lock, append(opts, onWait)...)
	if err != nil {
		return nil, err
	}
	if slot, ok := l.Slot(); ok {
		lock = fmt.Sprintf("slot %d of %s", slot, lock)
	}
	j.say("holds %s with token %d", lock, l.Token())
	return l, nil
}

// together runs n jobs, numbered from 1, and starts them shortly after one another.
func together(ctx context.Context, n int, run func(context.Context, int) error) error {
	jobs, ctx := errgroup.WithContext(ctx)
	for i := range n {
		jobs.Go(func() error { return run(ctx, i+1) })
		_ = sleep(ctx, beat/4)
	}
	return jobs.Wait()
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err()
}

// A freezer is a transport that can drop all requests. To the server, its client then looks like a
// stopped process.
type freezer struct {
	client.Transport
	frozen atomic.Bool
}

func (f *freezer) RoundTrip(ctx context.Context, req *pb.Request) (*pb.Response, error) {
	if f.frozen.Load() {
		return nil, errors.New("the job is frozen")
	}
	return f.Transport.RoundTrip(ctx, req)
}
