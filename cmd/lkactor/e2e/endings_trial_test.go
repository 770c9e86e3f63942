//go:build linux

package e2e

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/locktest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

// This file brings about the events of endingsTable, and checks what the service has recorded.

const (
	onceValue = "v"
	// longTTL is that of every job whose lease must not expire.
	longTTL = time.Hour
	// expiringTTL and elapsingWait have to pass, but must leave a slow machine time to reach the service.
	expiringTTL  = 10 * time.Second
	elapsingWait = 8 * time.Second
	// maxStarting limits the jobs that are starting, so that they do not starve the running ones.
	maxStarting = 4
)

// leaseEvents has what can happen to a job during its work.
func leaseEvents() map[string]func(*trial, runningJob) {
	return map[string]func(*trial, runningJob){
		"held": func(*trial, runningJob) {},
		// The lease expires by the job's clock, but its session survives, as it may after an outage.
		"expired": func(tr *trial, job runningJob) {
			tr.link.dropKeepAlives()
			req := &pb.KeepAliveRequest{SessionId: tr.session, Ttl: durationpb.New(longTTL)}
			_, err := tr.client.Do(tr.ctx, &pb.Request{Op: &pb.Request_KeepAlive{KeepAlive: req}})
			check(tr.t, err)
			job.awaitLoss()
		},
		// The whole session expires.
		"vanished": func(tr *trial, job runningJob) {
			tr.link.down.Store(true)
			tr.awaitHistory()
			tr.link.down.Store(false)
			job.awaitLoss()
		},
		"revoked": func(tr *trial, job runningJob) {
			tr.revoke(false)
			job.awaitLoss()
		},
		"forced": func(tr *trial, job runningJob) {
			tr.revoke(true)
			job.awaitLoss()
		},
		// Force follows a revocation, because the work goes on.
		"escalated": func(tr *trial, job runningJob) {
			tr.revoke(false)
			job.awaitLoss()
			tr.revoke(true)
		},
		// Only the service's response at the end reveals a forced revocation.
		"unnoticed": func(tr *trial, _ runningJob) {
			tr.link.dropKeepAlives()
			tr.revoke(true)
		},
		// The job may not write the record of once.
		"refused": func(tr *trial, _ runningJob) {
			tr.link.refuseRecords(connect.CodePermissionDenied, pb.Reason_REASON_PERMISSION_DENIED)
		},
		// The record is fenced, as if the lock had passed on right after the job confirmed its lease.
		"stale": func(tr *trial, _ runningJob) {
			tr.link.refuseRecords(connect.CodeFailedPrecondition, pb.Reason_REASON_STALE_TOKEN)
		},
	}
}

// waitEvents has what can keep the work from beginning. before may set the job's options.
func waitEvents() map[string]waitEvent {
	return map[string]waitEvent{
		"done": {before: func(tr *trial) { tr.runOther(client.Once(onceValue)) }},
		"replaced": {before: func(tr *trial) {
			tr.runOther(client.Latest(2))
			tr.latest = 1
		}},
		"busy": {before: func(tr *trial) {
			tr.block()
			tr.noWait = true
		}},
		"elapsed": {
			before: func(tr *trial) {
				tr.block()
				tr.wait = elapsingWait
			},
			queued: func(*trial, runningJob) {},
		},
		"stopped": {before: (*trial).block, queued: func(_ *trial, job runningJob) { job.stop() }},
		// An operator revokes the waiting job.
		"withdrawn": {before: (*trial).block, queued: func(tr *trial, _ runningJob) {
			_, err := admin.New(tr.client).RevokeSession(tr.ctx, tr.session, false)
			check(tr.t, err)
		}},
	}
}

type waitEvent struct {
	before func(*trial)
	queued func(*trial, runningJob) // nil if the job does not queue
}

// starting has an element for each job that is starting, in any test of the endings.
var starting = make(chan struct{}, maxStarting)

// An endingsService is the server that all trials share.
type endingsService struct {
	address  string
	cacheDir string // for the clients
	client   *client.Client
	recorded *historyReader
	trials   atomic.Int64
}

func newEndingsService(t *testing.T) *endingsService {
	_, address := newShell(t).serve("--data data")
	return &endingsService{
		address:  address,
		cacheDir: t.TempDir(),
		client:   dial(t, client.Config{Endpoints: []string{address}}),
		recorded: &historyReader{
			service:  pbconnect.NewAdminServiceClient(http.DefaultClient, "http://"+address),
			outcomes: make(map[string]string),
		},
	}
}

// A trial takes one job of one client to an ending.
type trial struct {
	*endingsService
	ending
	t          *testing.T
	ctx        context.Context
	hasStarted func() // lets another job start

	// These configure the job.
	name   string // also that of its lock
	link   *faultyLink
	ttl    time.Duration
	wait   time.Duration // 0 for no limit
	noWait bool
	latest int64 // 0 for none

	session string       // of the job, once it is queued or working
	token   client.Token // of the job, once it is working
	blocker *client.Session
	ledger  *locktest.Ledger[int] // takes the place of once for a graph
}

func (s *endingsService) newTrial(t *testing.T, e ending, hasStarted func()) *trial {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	tr := &trial{
		endingsService: s, ending: e, t: t, ctx: ctx, hasStarted: hasStarted,
		name: fmt.Sprint("job-", s.trials.Add(1)),
		link: newFaultyLink(t, s.address),
		ttl:  longTTL,
	}
	if e.event == "expired" || e.event == "vanished" {
		tr.ttl = expiringTTL
	}
	return tr
}

func (tr *trial) runWith(c endingClient) {
	if tr.begins() {
		tr.endWork(c)
	} else {
		tr.endWait(c)
	}
	tr.expect("history", tr.awaitHistory(), tr.history)
	if tr.once {
		tr.expect("next job", tr.runNext(), tr.next)
	}
}

func (tr *trial) endWork(c endingClient) {
	job := c.start(tr)
	job.awaitWork()
	tr.hasStarted()
	holders := tr.lock().Holders
	if len(holders) != 1 {
		tr.t.Fatalf("the work has begun, but its lock has %d holders", len(holders))
	}
	tr.session = holders[0].Session.Id
	tr.token = client.Token(holders[0].Lease.Token)
	if tr.toldToStop() {
		job.stop()
		job.awaitStop()
	}
	leaseEvents()[tr.event](tr, job)
	job.finish()
}

func (tr *trial) endWait(c endingClient) {
	event := waitEvents()[tr.event]
	event.before(tr)
	job := c.start(tr)
	if event.queued != nil {
		tr.session = await(tr.t, ".+", func() string {
			if waiters := tr.lock().Waiters; len(waiters) > 0 {
				return waiters[0].Session.Id
			}
			return ""
		})
		tr.hasStarted()
		event.queued(tr, job)
	}
	job.finish()
	if tr.blocker != nil {
		check(tr.t, tr.blocker.Close())
	}
}

func (tr *trial) expect(what string, got, want any) {
	tr.t.Helper()
	if got != want {
		tr.t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func (tr *trial) lock() *pb.Lock {
	lock, err := admin.New(tr.client).GetLock(tr.ctx, tr.name)
	check(tr.t, err)
	return lock
}

func (tr *trial) revoke(force bool) {
	_, err := admin.New(tr.client).Revoke(tr.ctx, tr.name, tr.token, force)
	check(tr.t, err)
}

// block holds the lock until the job has ended.
func (tr *trial) block() {
	var err error
	tr.blocker, err = tr.client.NewSession(tr.ctx, "blocker", client.SessionTTL(longTTL))
	check(tr.t, err)
	_, err = tr.blocker.Acquire(tr.ctx, tr.name)
	check(tr.t, err)
}

func (tr *trial) otherJob(option client.Option) client.Job {
	return client.Job{Name: "other", Locks: []client.Claim{client.Lock(tr.name, option)}, TTL: longTTL}
}

func (tr *trial) runOther(option client.Option) {
	_, err := tr.client.Run(tr.ctx, tr.otherJob(option), func(context.Context, *client.Group) error { return nil })
	check(tr.t, err)
}

// runNext returns what a second job with the value does.
func (tr *trial) runNext() string {
	if tr.ledger != nil {
		done, err := tr.ledger.Done(tr.ctx, tr.name+"/task", onceValue)
		check(tr.t, err)
		return map[bool]string{false: "runs", true: "skips"}[done]
	}
	job := tr.otherJob(client.Once(onceValue))
	_, err := tr.client.Run(tr.ctx, job, func(context.Context, *client.Group) error { return errWork })
	if errors.Is(err, errWork) {
		return "runs"
	}
	check(tr.t, err)
	return "skips"
}

func historyWords() map[pb.OutcomeKind]string {
	return map[pb.OutcomeKind]string{
		pb.OutcomeKind_OUTCOME_KIND_UNSPECIFIED: "nothing",
		pb.OutcomeKind_OUTCOME_KIND_SUCCEEDED:   "succeeded",
		pb.OutcomeKind_OUTCOME_KIND_FAILED:      "failed",
		pb.OutcomeKind_OUTCOME_KIND_PANICKED:    "panicked",
		pb.OutcomeKind_OUTCOME_KIND_CANCELED:    "canceled",
		pb.OutcomeKind_OUTCOME_KIND_LEASE_LOST:  "lost",
	}
}

// awaitHistory waits until the history has the end of the job's session, and returns its outcome.
func (tr *trial) awaitHistory() string {
	return await(tr.t, ".+", func() string {
		word, err := tr.recorded.lookUp(tr.ctx, cmp.Or(tr.session, tr.name))
		check(tr.t, err)
		return word
	})
}

// A historyReader reads the history for all trials, because the server allows only a few searches.
type historyReader struct {
	service pbconnect.AdminServiceClient

	mu       sync.Mutex
	outcomes map[string]string // by the ID and by the name of each session that has ended
	from     *timestamppb.Timestamp
}

// lookUp returns the outcome of a session, or "" if the history does not have its end yet.
func (h *historyReader) lookUp(ctx context.Context, session string) (string, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if word, ok := h.outcomes[session]; ok {
		return word, nil
	}
	stream, err := h.service.ReadHistory(ctx, &pb.ReadHistoryRequest{From: h.from})
	if err != nil {
		return "", err
	}
	defer stream.Close()
	for stream.Receive() {
		for _, e := range stream.Msg().Events {
			if e.Type == pb.EventType_EVENT_TYPE_SESSION_ENDED {
				word := historyWords()[e.Outcome.GetKind()]
				h.outcomes[e.Session.Id] = word
				h.outcomes[e.Session.Name] = word
				h.from = e.Time
			}
		}
	}
	return h.outcomes[session], stream.Err()
}
