//go:build integration

package sqlstores

import (
	"bufio"
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
	"github.com/leasekeeper/lkactor/actors/testutil/sqltest"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

// This file takes the real processes of a scheduler through faults.

const replicaTTL = 2 * time.Second

// bounced is PostgreSQL behind PgBouncer.
var bounced = backend{name: "PgBouncer", dialect: sqlfence.PostgreSQL, driver: "pgx", dsn: func(addr string) string {
	return sqltest.PostgresDSN(addr) + "&default_query_exec_mode=exec"
}}

// runReplica runs jobs under one lock, and prints what happens to them. The jobs have a long TTL
// and no context, so only the election can stop them. The first job that finds the file "inside" or
// "outside" freezes its process, at that point of its transaction.
func runReplica(h *harness, args []string) error {
	mode, dir := args[0], args[1]
	drain, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	say := func(event string, token client.Token) { fmt.Println(event, token, time.Now().UnixNano()) }
	freeze := func(place string, token client.Token) {
		if os.Remove(filepath.Join(dir, place)) == nil {
			say("frozen", token)
			_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
		}
		time.Sleep(20 * time.Millisecond)
	}
	run := func(ctx context.Context, c *client.Client) error {
		for ctx.Err() == nil {
			var token client.Token
			job := client.Job{Locks: []client.Claim{client.Lock(h.table)}, TTL: time.Hour}
			_, err := c.Run(context.Background(), job, func(ctx context.Context, g *client.Group) error {
				token = g.Lease(h.table).Token()
				say("began", token)
				defer say("ended", token)
				// Only the election may fail the job, so it ignores the error of Guard.
				_ = h.fence.Guard(ctx, h.table, token, func(*sql.Tx) error { freeze("inside", token); return nil })
				freeze("outside", token)
				return nil
			})
			if err == nil {
				say("succeeded", token)
			}
		}
		return nil
	}
	say("started", 0)
	config := actors.Config{Logger: slog.New(slog.DiscardHandler)}
	if mode == "plain" {
		engine, err := actors.Start(systemtest.New(h), config)
		if err != nil {
			return err
		}
		return run(drain, engine.Client())
	}
	if err := actors.Lead(drain, systemtest.New(h), config, h.election(replicaTTL), run); drain.Err() == nil {
		return err
	}
	return nil
}

// A link carries one replica's connections to the database.
type link struct {
	listener net.Listener
	silent   atomic.Bool

	mu    sync.Mutex
	conns []net.Conn
}

func (h *harness) newLink() *link {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	h.check(err)
	l := &link{listener: listener}
	h.Cleanup(func() { listener.Close(); l.reset() })
	pass := func(to, from net.Conn) {
		defer to.Close()
		if copyUntil(to, from, func([]byte) bool { return l.silent.Load() }) != nil {
			_, _ = io.Copy(io.Discard, from)
		}
	}
	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", h.location)
			if err != nil {
				near.Close()
				continue
			}
			l.mu.Lock()
			l.conns = append(l.conns, near, far)
			l.mu.Unlock()
			go pass(near, far)
			go pass(far, near)
		}
	}()
	return l
}

func (l *link) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		c.Close()
	}
	l.conns = nil
}

func (l *link) heal() {
	l.silent.Store(false)
	l.reset()
}

type replica struct {
	cmd     *exec.Cmd
	link    *link // nil for SQLite
	started atomic.Bool
	exited  chan struct{}
}

// A replicaJob is one job of a replica. Its times are in Unix nanoseconds.
type replicaJob struct {
	replica           *replica
	token             client.Token
	began, ended      int64 // ended equals began if the process was killed
	frozen, succeeded bool
}

// A fleet is the replicas of one scheduler.
type fleet struct {
	*harness
	mode, dir string
	live      []*replica

	mu   sync.Mutex
	jobs []*replicaJob
}

func (h *harness) newFleet(mode string) *fleet {
	f := &fleet{harness: h, mode: mode, dir: h.TempDir()}
	h.deleteHugeTokens()
	// An earlier server has left tokens that are far ahead of the clock.
	h.check(h.guard(client.Token(time.Now().Add(24*time.Hour).UnixMicro()), noop))
	f.start()
	f.start()
	f.awaitSuccess(nil)
	return f
}

func (f *fleet) start() {
	r, h := &replica{exited: make(chan struct{})}, *f.harness
	if f.dialect != sqlfence.SQLite {
		r.link = f.newLink()
		h.location = r.link.listener.Addr().String()
	}
	r.cmd = h.child("replica")
	r.cmd.Args = append(r.cmd.Args, f.mode, f.dir)
	out, err := r.cmd.StdoutPipe()
	f.check(err)
	f.check(r.cmd.Start())
	f.live = append(f.live, r)
	go func() {
		defer close(r.exited)
		defer r.cmd.Wait()
		var job *replicaJob
		for lines := bufio.NewScanner(out); lines.Scan(); {
			var event string
			var token client.Token
			var at int64
			_, _ = fmt.Sscan(lines.Text(), &event, &token, &at)
			f.mu.Lock()
			switch event {
			case "started":
				r.started.Store(true)
			case "began":
				job = &replicaJob{replica: r, token: token, began: at, ended: at}
				f.jobs = append(f.jobs, job)
			case "frozen":
				job.frozen = true
			case "ended":
				job.ended = at
			case "succeeded":
				job.succeeded = true
			}
			f.mu.Unlock()
		}
	}()
	f.await("the start of a replica", r.started.Load)
}

func (f *fleet) stop(r *replica, signal syscall.Signal) {
	f.check(r.cmd.Process.Signal(signal))
	<-r.exited
	f.live = slices.DeleteFunc(f.live, func(other *replica) bool { return other == r })
	if signal == syscall.SIGTERM && !r.cmd.ProcessState.Success() {
		f.Errorf("a drained replica has ended with %v", r.cmd.ProcessState)
	}
}

// awaitJob waits for a job that begins from now on, and matches.
func (f *fleet) awaitJob(what string, matches func(*replicaJob) bool) (job *replicaJob) {
	f.Helper()
	now := time.Now().UnixNano()
	f.await(what, func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		i := slices.IndexFunc(f.jobs, func(j *replicaJob) bool { return j.began > now && matches(j) })
		if i >= 0 {
			job = f.jobs[i]
		}
		return i >= 0
	})
	return job
}

// awaitSuccess returns the next replica, other than except, in which a job succeeds.
func (f *fleet) awaitSuccess(except *replica) *replica {
	f.Helper()
	return f.awaitJob("a success", func(j *replicaJob) bool { return j.succeeded && j.replica != except }).replica
}

func (f *fleet) kill() {
	f.stop(f.awaitSuccess(nil), syscall.SIGKILL)
	f.start()
}

func (f *fleet) update() {
	for range 2 {
		f.start()
		f.awaitSuccess(nil)
		f.stop(f.live[0], syscall.SIGTERM)
	}
}

func (f *fleet) freeze(place string) {
	f.mu.Lock()
	earlier := len(f.jobs) - 1
	f.mu.Unlock()
	f.check(os.WriteFile(filepath.Join(f.dir, place), nil, 0o600))
	var frozen *replicaJob
	f.await("a freeze, and the next leader", func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		if i := slices.IndexFunc(f.jobs[earlier:], func(j *replicaJob) bool { return j.frozen && j.ended == j.began }); i >= 0 {
			frozen = f.jobs[earlier+i]
		}
		last := f.jobs[len(f.jobs)-1]
		return frozen != nil && last.replica != frozen.replica && last.began > frozen.began
	})
	f.check(frozen.replica.cmd.Process.Signal(syscall.SIGCONT))
	f.awaitSuccess(nil)
}

func (f *fleet) resetConnections() {
	f.awaitSuccess(nil).link.reset()
	f.awaitSuccess(nil)
}

func (f *fleet) silenceLeader() {
	leader := f.awaitSuccess(nil)
	leader.link.silent.Store(true)
	f.awaitJob("the next leader", func(j *replicaJob) bool { return j.replica != leader })
	leader.link.heal()
	f.awaitSuccess(nil)
}

// restore brings back a backup from an earlier term. If all replicas are replaced meanwhile, only
// the database remembers anything.
func (f *fleet) restore(replace bool) {
	restore := f.dump()
	f.update()
	time.Sleep(2 * replicaTTL) // so that the tokens pass those that the backup has reserved
	for _, r := range slices.Clone(f.live) {
		r.link.silent.Store(true)
		r.link.reset()
		if replace {
			f.stop(r, syscall.SIGKILL)
		}
	}
	restore()
	for _, r := range f.live {
		r.link.heal()
	}
	for len(f.live) < 2 {
		f.start()
	}
	f.awaitSuccess(nil)
}

// violations stops the replicas, and compares their jobs.
func (f *fleet) violations() (found []string) {
	f.awaitSuccess(nil)
	for len(f.live) > 0 {
		f.stop(f.live[0], syscall.SIGTERM)
	}
	slices.SortFunc(f.jobs, func(a, b *replicaJob) int { return cmp.Compare(a.began, b.began) })
	for i, a := range f.jobs {
		next := replicaJob{began: math.MaxInt64, token: math.MaxInt64}
		if i+1 < len(f.jobs) {
			next = *f.jobs[i+1]
		}
		switch overlaps := next.began < a.ended; {
		case overlaps && a.succeeded:
			found = append(found, fmt.Sprintf("job %d has succeeded, although job %d began meanwhile", a.token, next.token))
		case overlaps && !a.frozen:
			found = append(found, fmt.Sprintf("the jobs %d and %d overlap", a.token, next.token))
		case next.token <= a.token:
			found = append(found, fmt.Sprintf("token %d follows token %d", next.token, a.token))
		}
	}
	if first := f.jobs[0]; first.token < client.Token(first.began/1000+time.Hour.Microseconds()) {
		found = append(found, fmt.Sprintf("token %d is below that of the earlier server", first.token))
	}
	return found
}

func (f *fleet) wantNoViolation() {
	for _, violation := range f.violations() {
		f.Error(violation)
	}
}

func TestReplicasLeadOneAtATimeOnPostgreSQL(t *testing.T) {
	t.Parallel()
	h, server := withOwnServer(t, postgres, sqltest.Postgres)
	f := h.newFleet("lead")
	f.kill()
	f.freeze("inside")
	f.freeze("outside")
	f.resetConnections()
	f.silenceLeader()
	for _, downtime := range []time.Duration{0, replicaTTL} {
		server.Halt(syscall.SIGINT)
		time.Sleep(downtime)
		h.check(server.Resume())
		f.awaitSuccess(nil)
	}
	f.restore(false)
	f.restore(true)
	f.wantNoViolation()
}

func TestReplicasLeadOneAtATimeElsewhere(t *testing.T) {
	t.Parallel()
	play := func(h *harness) {
		f := h.newFleet("lead")
		f.kill()
		f.freeze("outside")
		if h.dialect != sqlfence.SQLite {
			f.silenceLeader()
		}
		f.update()
		f.wantNoViolation()
	}
	forEach(t, []backend{mariadb, mysql, sqlite}, play)
	t.Run(bounced.name, func(t *testing.T) {
		addr, err := postgres.server()
		if err != nil {
			t.Fatal(err)
		}
		b := bounced
		b.server = func() (string, error) {
			bouncer, err := sqltest.PgBouncer(addr)
			if err != nil {
				return "", err
			}
			t.Cleanup(func() { _ = bouncer.Stop() })
			return bouncer.Addr, nil
		}
		play(newHarness(t, b))
	})
}

func TestEnginesWithoutAnElectionOverlap(t *testing.T) {
	t.Parallel()
	f := newHarness(t, sqlite).newFleet("plain")
	f.update()
	if found := f.violations(); len(found) < 2 { // one is about the earlier server
		t.Errorf("found only %q", found)
	}
}
