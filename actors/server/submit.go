package server

import (
	"context"

	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// This file passes requests to the engine and waits for their responses.

func errStopping() *pb.Error {
	return pb.Errorf(pb.Reason_REASON_STOPPED, "server is shutting down")
}

// submit authorizes each request and sends the permitted ones to the engine. It is the only path
// from the network to the engine. The caller collects the responses with await.
func (s *Server) submit(ctx context.Context, user *access.User, requests []*pb.Request) *collector {
	x := exchangeOf(ctx)
	c := newCollector(x, len(requests))
	calls := make([]*sequencer.Call, 0, len(requests))
	// If the user's buffers are full, only those requests of a batch proceed that may keep or end a
	// lease, for which memory is reserved.
	full := x.buffer.CheckSpace()
	reservedOnly := full != nil && len(requests) > 1
	for i, req := range requests {
		err := request.Authorize(user, req)
		if err == nil && reservedOnly && !mayBeReserved(req) {
			err = x.reject(full)
		}
		if err != nil {
			c.reply(i, req, err.Response())
			continue
		}
		calls = append(calls, &sequencer.Call{
			User:      user,
			Request:   req,
			Reply:     func(resp *pb.Response) { c.reply(i, req, resp) },
			Parked:    func() { c.park(i) },
			Abandoned: ctx.Done(),
		})
	}
	if len(calls) == 0 {
		return c
	}

	if err := s.engine.Send(ctx, calls...); err != nil {
		e := asError(err)
		if e.Reason == pb.Reason_REASON_STOPPED { // nothing was sent, so even a Write may be retried
			e = pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "%v", e)
		}
		c.fail(e)
	}
	return c
}

// auditIntervention logs req if it is a revocation or a resize by a cluster admin. Those by the
// admins of a single prefix of lock names could flood the log, so they appear only in the engine's
// rate-limited records.
func (s *Server) auditIntervention(user *access.User, req *pb.Request) {
	if request.Is(req, request.Audited) && user.Has(access.RoleAdmin, "") {
		s.audit(user, request.Message(req))
	}
}

// await returns the next responses from c, and reports whether they are the last. The first call
// waits until every request is answered or parked. Later calls wait for any new response. If ctx is
// done or the engine or server stops, the remaining requests fail.
func (s *Server) await(ctx context.Context, c *collector) (items []*pb.BatchResponse_Item, last bool) {
	var stopping <-chan struct{}
	if c.taken { // only parked requests are left, and Shutdown does not wait for those
		stopping = s.stopping.Done()
		if c.x.closing {
			c.fail(errCannotPark())
		}
	}
	select {
	case <-c.ready:
	case <-stopping:
		c.fail(errStopping())
	case <-s.engine.Done():
		c.fail(errStopping())
	case <-ctx.Done():
		c.fail(asError(ctx.Err()))
	}
	return c.take()
}

// attempt submits one request and waits for its response.
func (s *Server) attempt(ctx context.Context, user *access.User, req *pb.Request) (*pb.Response, error) {
	c := s.submit(ctx, user, []*pb.Request{req})
	var items []*pb.BatchResponse_Item
	for len(items) == 0 {
		items, _ = s.await(ctx, c)
		if len(items) == 0 {
			// The request is parked. It need not count against the user's buffers, because the
			// session and watch quotas already limit parked calls.
			c.x.buffer.Release()
		}
	}
	if err := items[0].Response.GetError(); err != nil {
		return nil, err
	}
	return items[0].Response, nil
}

// roundTrip is like attempt, but waits for a leader.
func (s *Server) roundTrip(ctx context.Context, user *access.User, req *pb.Request) (resp *pb.Response, err error) {
	err = s.retryNotLogged(ctx, func() error {
		resp, err = s.attempt(ctx, user, req)
		return err
	})
	return resp, err
}
