package client

import (
	"context"
	"fmt"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// recordTimeout limits the attempts to record the value of [Once].
const recordTimeout = 30 * time.Second

// MarkDone records that the work has succeeded for the lease's value of [Once]. [Client.Run] does
// that itself, unless a lease was lost. MarkDone is for work that has called [Lease.Expire], and
// has then succeeded before the deadline after all. That work must return right afterwards.
//
// MarkDone first asks the service whether the job's leases have lasted, and returns [ErrLeaseLost]
// if they have not. Every other error matches [ErrNotRecorded]. The record is fenced like
// [Client.Write], but is retried for up to 30 s. MarkDone has no context, because stopping a job
// does not undo its work.
//
// Unstable: it is exported for the lkactor command, and any release may change it.
func (l *Lease) MarkDone() error {
	if l.once == "" {
		return fmt.Errorf("%w: lock %q was acquired without Once, so its work %w", ErrInvalidArgument, l.Lock(), ErrNotRecorded)
	}
	l.keepUntilClose()
	ctx, cancel := context.WithTimeout(context.Background(), recordTimeout)
	defer cancel()
	lost, err := l.group.confirm(ctx)
	if lost != nil {
		return lost
	}
	if err != nil {
		return notRecorded(l.once, fmt.Errorf("confirm the leases: %w", err))
	}
	req := &pb.MarkDoneRequest{Lock: l.Lock(), Once: l.once, Token: l.granted.Token}
	_, err = l.session.client.do(ctx, "mark done", l.Lock(), &pb.Request{Op: &pb.Request_MarkDone{MarkDone: req}})
	if err != nil {
		return notRecorded(l.once, err)
	}
	return nil
}

// keepUntilClose prevents any release of the lease, even at its deadline, so that its lock passes
// on only when the job closes its session.
//
// The record must reach the service before the next job is granted the lock, because that job is
// skipped only if its value is recorded by then (N14). An outage can delay the record beyond the
// local deadline, while the service still has the lease. A release would then race with the record,
// and the next job would repeat the work if the release won.
func (l *Lease) keepUntilClose() {
	l.session.mu.Lock()
	defer l.session.mu.Unlock()
	l.kept = true
}
