package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// recordTimeout limits the attempts to record the value of [Once].
const recordTimeout = 30 * time.Second

// markDone records that the work has succeeded for the lease's value of Once, if the service
// confirms that the job's leases have lasted. It returns either their losses or why the record has
// failed. It has no context, because stopping a job does not undo its work.
func (l *Lease) markDone(toldToStop bool) (lost, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("the work succeeded, but %q %w, so it may be repeated: %w", l.once, ErrNotRecorded, err)
		}
	}()
	// Work that shuts down gracefully often reports success without being complete.
	if cause := context.Cause(l.group.ctx); toldToStop || cause != nil && !errors.Is(cause, errUnprotected) {
		return nil, errToldToStop
	}
	ctx, cancel := context.WithTimeout(context.Background(), recordTimeout)
	defer cancel()
	if lost, err = l.group.confirm(ctx); lost != nil || err != nil {
		return lost, err
	}
	req := &pb.MarkDoneRequest{Lock: l.Lock(), Once: l.once, Token: l.granted.Token}
	_, err = l.session.client.do(ctx, "mark done", l.Lock(), &pb.Request{Op: &pb.Request_MarkDone{MarkDone: req}})
	return nil, err
}
