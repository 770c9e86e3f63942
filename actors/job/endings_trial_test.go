package job_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
	"github.com/leasekeeper/lkactor/actors/testutil/contexttest"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

const (
	trialTTL    = 30 * time.Second
	shortOutage = 7 * time.Second // longer than Close waits for the service
	workTime    = 7 * time.Second // longer than the keepalive interval
	// instant lets every goroutine run until it blocks.
	instant = time.Microsecond
	// cancelDelay is how long a cancellation takes to reach all derived contexts.
	cancelDelay = time.Millisecond
	// intoWait is how long after a moment the wait that follows it is interrupted.
	intoWait = 5 * time.Millisecond
)

// A trial runs one ending. Undisturbed, its subject goes through every phase:
//
//	0 s    It is refused for a full quota, waits in the backlog, opens a session and is queued.
//	2 s    The rival releases the subject's lock. The work begins, and waits for the rival's lock M.
//	2.5 s  The rival asks for the subject's lock. The subject pauses as a victim, and is queued again.
//	4 s    The rival leaves, and the work begins again.
//	11 s   The work ends. The subject records Once, and closes its session.
//
// The jobs of the crowd take turns in a pool meanwhile. The trial is their client's transport.
type trial struct {
	ending
	t        *testing.T
	began    time.Time
	system   *actor.ActorSystem
	engine   *actors.Engine
	client   *client.Client
	observer *admin.Client // is never closed or cut off

	subject *probe
	probes  map[string]*probe // by name
	pending sync.WaitGroup    // the jobs, the rival and the stop

	ctx, waitCtx       context.Context
	cancel, cancelWait context.CancelCauseFunc
	// input is shared by all work. It ends as soon as one job has noticed a shutdown.
	input    context.Context
	endInput context.CancelFunc

	mu        sync.Mutex // also guards the probes
	moments   []moment
	counts    map[string]int    // of the moments, by name
	sessions  map[string]*probe // by ID
	stoppedAt time.Time
	downUntil time.Time
}

func runTrial(t *testing.T, e ending) *trial {
	tr := &trial{
		ending: e, t: t, began: time.Now(),
		probes: make(map[string]*probe), counts: make(map[string]int), sessions: make(map[string]*probe),
	}
	tr.system = systemtest.New(t)
	var err error
	tr.engine, err = actors.Start(tr.system, actors.Config{ForgetOnce: true})
	check(t, err)
	tr.client = client.New(tr)
	tr.observer = admin.New(tr.engine.Client())
	tr.ctx, tr.cancel = contexttest.WithSlowCancelCause(cancelDelay)
	tr.waitCtx, tr.cancelWait = contexttest.WithSlowCancelCause(cancelDelay)
	tr.input, tr.endInput = context.WithCancel(t.Context())

	tr.subject = tr.newProbe("subject")
	var crowd []*probe
	for i := range e.crowd {
		crowd = append(crowd, tr.newProbe(fmt.Sprint("crowd", i)))
	}
	tr.startRival()
	for _, p := range crowd {
		tr.start(p)
	}
	synctest.Wait()
	tr.start(tr.subject)
	hung := time.AfterFunc(forever, func() { panic(t.Name() + " hangs") })
	tr.pending.Wait()
	hung.Stop()
	tr.checkAftermath()

	tr.client.Close()
	check(t, tr.engine.Stop(t.Context()))
	return tr
}

// after calls f after d. The trial waits for it.
func (tr *trial) after(d time.Duration, f func()) {
	tr.pending.Go(func() {
		time.Sleep(d)
		f()
	})
}

func (tr *trial) locked(f func()) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	f()
}

func (tr *trial) startRival() {
	ctx := tr.t.Context()
	s, err := tr.engine.Client().NewSession(ctx, "rival")
	check(tr.t, err)
	_, err = s.Acquire(ctx, "M")
	check(tr.t, err)
	l, err := s.Acquire(ctx, tr.subject.name)
	check(tr.t, err)
	tr.after(2*time.Second, func() { l.Release(ctx) })
	tr.after(2500*time.Millisecond, func() { s.Acquire(ctx, tr.subject.name) })
	tr.after(4*time.Second, func() { s.Close() })
}

// task returns the task of p without its work. Each job has a lock of its own name.
func (tr *trial) task(p *probe) job.Task {
	onWait := client.OnWait(func(string, time.Duration, *client.AcquireResponse) { tr.reach(p, "OnWait", true) })
	task := job.Task{
		Name: p.name, TTL: trialTTL, Wait: forever, Context: tr.ctx, WaitContext: tr.waitCtx,
		Locks: []client.Claim{client.Lock(p.name, client.Once("today"), client.MinHold(time.Minute), onWait)},
	}
	if p != tr.subject {
		// Three rounds of work outlast the subject.
		task.Locks = append(task.Locks, client.Lock("pool", client.Limit(uint32(tr.crowd/3))))
	}
	if tr.stop.byWait {
		task.Wait = tr.moment.at + instant
	}
	return task
}

// start starts the job of p. A task gets a parent with Proto.Actor's default supervisor.
func (tr *trial) start(p *probe) {
	task := tr.task(p)
	tr.pending.Add(1)
	switch tr.kind {
	case viaRun:
		go p.run(task)
		return
	case viaFunc:
		task.Func = p.work
	case viaActor:
		task.Actor = p.actor
	}
	tr.system.Root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
		switch msg := ctx.Message().(type) {
		case *actor.Started:
			tr.locked(func() { p.pid = ctx.Spawn(job.Props(tr.client, task)) })
		case *job.Done:
			p.end(&msg.Result, msg.Err)
		}
	}))
}

// reach notes a moment of p, and stops the subject if that is the moment of the ending.
func (tr *trial) reach(p *probe, name string, callback bool) {
	if p != tr.subject {
		return
	}
	tr.locked(func() {
		tr.counts[name]++
		name = fmt.Sprint(name, " ", tr.counts[name])
		tr.moments = append(tr.moments, moment{name: name, at: time.Since(tr.began), callback: callback, working: p.running > 0})
	})
	switch {
	case name == tr.moment.name && tr.moment.later:
		tr.after(intoWait, tr.stopNow)
	case name == tr.moment.name:
		tr.stopNow()
	}
}

// stopNow stops the jobs at an instant of its own, so that everything else is clearly before or
// after the stop.
func (tr *trial) stopNow() {
	time.Sleep(instant)
	tr.locked(func() { tr.stoppedAt = time.Now() })
	tr.stop.do(tr)
	time.Sleep(instant)
}

// RoundTrip implements client.Transport.
func (tr *trial) RoundTrip(ctx context.Context, req *pb.Request) (*pb.Response, error) {
	p := tr.senderOf(req)
	op := strings.TrimPrefix(fmt.Sprintf("%T", req.Op), "*pb.Request_")
	tr.reach(p, "send "+op, false)
	if err := tr.networkError(ctx); err != nil {
		return nil, err
	}
	resp, err := tr.serve(ctx, p, req)
	if err != nil {
		return nil, err
	}
	tr.reach(p, "receive "+op, false)
	if err := tr.networkError(ctx); err != nil {
		return nil, err
	}
	p.receive(resp)
	return resp, nil
}

func (tr *trial) senderOf(req *pb.Request) *probe {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if name := cmp.Or(req.GetOpenSession().GetName(), req.GetMarkDone().GetLock()); name != "" {
		return tr.probes[name]
	}
	return tr.sessions[request.SessionID(req)]
}

func (tr *trial) networkError(ctx context.Context) error {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if time.Now().Before(tr.downUntil) {
		return errors.New("the service is down")
	}
	return ctx.Err()
}

// serve passes req to the engine, except that the subject's first request finds a quota full.
func (tr *trial) serve(ctx context.Context, p *probe, req *pb.Request) (*pb.Response, error) {
	var first bool
	tr.locked(func() { first = p == tr.subject && len(tr.moments) == 1 })
	if first {
		refusal := &pb.Error{Reason: pb.Reason_REASON_LIMIT_EXCEEDED, Message: "full", QuotaFull: true}
		return refusal.Response(), nil
	}
	resp, err := tr.engine.Transport().RoundTrip(ctx, req)
	if resp.GetMarkDone() != nil {
		tr.locked(func() { p.recorded = true })
	}
	return resp, err
}

// The remaining functions are the stops.

func (tr *trial) tellAll() {
	for _, p := range tr.probes {
		tr.locked(p.tell)
	}
}

func cancelWith(cause error) func(*trial) {
	return func(tr *trial) {
		tr.tellAll()
		tr.cancel(cause)
		tr.endInput()
	}
}

func (tr *trial) drain() { tr.cancelWait(errShutdown) }

func (tr *trial) stopActor() {
	tr.locked(tr.subject.tell)
	tr.system.Root.Stop(tr.subject.pid)
}

// stopAllActors stops the jobs as the full scheduler does.
func (tr *trial) stopAllActors() {
	tr.tellAll()
	tr.cancelWait(nil)
	for _, p := range tr.probes {
		tr.system.Root.Stop(p.pid)
	}
}

func (tr *trial) closeClient() {
	tr.tellAll()
	tr.pending.Go(func() { tr.checkClose(tr.client.Close()) })
}

func (tr *trial) stopEngine() { tr.engine.Stop(tr.t.Context()) }

func revoke(force bool) func(*trial) {
	return func(tr *trial) {
		for s := range tr.observer.Sessions(tr.t.Context(), tr.subject.name) {
			if _, err := tr.observer.RevokeSession(tr.t.Context(), s.Info.Id, force); err != nil {
				tr.t.Error(err)
			}
		}
	}
}

func outage(d time.Duration) func(*trial) {
	return func(tr *trial) {
		tr.locked(func() { tr.downUntil = time.Now().Add(d) })
		tr.after(d+5*time.Second, func() {}) // for the client's retries
	}
}
