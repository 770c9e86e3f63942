package durable

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A setLease is one lease of a set. It implements heldLease.
type setLease struct {
	lease *pb.Lease
	sent  time.Time // when the request that returned it was sent
}

func (l *setLease) Lock() string        { return l.lease.Lock }
func (l *setLease) Token() lease.Token  { return lease.Token(l.lease.Token) }
func (l *setLease) Deadline() time.Time { return l.sent.Add(l.lease.Remaining.AsDuration()) }

// runSets runs a job that asks for several locks at once, until ctx is done. It uses the protocol
// directly, so that each retry can reach another member, which may know the set only from a
// snapshot (N15).
func (w *workload) runSets(ctx context.Context, j job) {
	for sleep(ctx, randomDuration(w.rng, 200*time.Millisecond)) {
		ttl := durationpb.New(500*time.Millisecond + randomDuration(w.rng, 2*time.Second))
		if opened := w.try(ctx, &pb.OpenSessionRequest{Name: j.name, Ttl: ttl}).GetOpenSession(); opened != nil {
			w.useSet(ctx, j, opened.SessionId)
			w.try(ctx, &pb.CloseSessionRequest{SessionId: opened.SessionId})
		}
	}
}

// useSet acquires a set, and may use each of its leases up to its local deadline.
func (w *workload) useSet(ctx context.Context, j job, sessionID string) {
	req := &pb.AcquireRequest{SessionId: sessionID, Seq: 1}
	earlier := map[string]lease.Token{}
	for _, i := range w.rng.Perm(len(j.locks))[:2+w.rng.IntN(2)] {
		lock := j.locks[i]
		earlier[lock] = w.lastToken(lock)
		// A max_queue makes the set keep its locks while it waits.
		req.Locks = append(req.Locks, &pb.Claim{Lock: lock, MaxQueue: pick[uint32](w.rng, 0, 0, 0, 0, 0, 0, 0, 100)})
	}

	leases := w.awaitSet(ctx, req)
	if len(leases) == 0 {
		return
	}
	if len(leases) != len(req.Locks) {
		w.trace.failf("partial set: {%v} was granted %d leases", req, len(leases))
	}
	for _, l := range leases {
		w.recordGrant(l, earlier[l.Lock()])
	}
	w.mu.Lock()
	w.sets++
	w.mu.Unlock()

	sleep(ctx, randomDuration(w.rng, j.maxHold))
	for _, l := range leases {
		w.recordRelease(l)
	}
}

// awaitSet repeats an acquire until it is decided, and returns its leases if it is granted.
func (w *workload) awaitSet(ctx context.Context, req *pb.AcquireRequest) (leases []*setLease) {
	for sleep(ctx, 10*time.Millisecond) {
		sent := time.Now()
		resp := w.try(ctx, req)
		switch resp.GetError().GetReason() {
		case pb.Reason_REASON_SESSION_NOT_FOUND:
			return nil
		case pb.Reason_REASON_INVALID_ARGUMENT:
			w.trace.failf("forgotten set: {%v} has failed with %v", req, resp)
		}
		acquire := resp.GetAcquire()
		if acquire == nil {
			continue
		}
		if acquire.Status == pb.AcquireStatus_ACQUIRE_STATUS_QUEUED {
			req = &pb.AcquireRequest{SessionId: req.SessionId, Seq: req.Seq}
			continue
		}
		if acquire.Status == pb.AcquireStatus_ACQUIRE_STATUS_LOCKED {
			w.trace.failf("refused set: {%v} has the response %v", req, resp)
		}
		for _, l := range acquire.Leases {
			leases = append(leases, &setLease{lease: l, sent: sent})
		}
		return leases
	}
	return nil
}

// try sends a request once. It returns nil if there is no timely response.
func (w *workload) try(ctx context.Context, op proto.Message) *pb.Response {
	ctx, cancel := context.WithTimeout(ctx, 3*simTimeout)
	defer cancel()
	resp, _ := w.RoundTrip(ctx, request(op)) // the faults can make it fail
	return resp
}
