package server

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// This file serves the RPCs about locks and sessions, by passing them to the engine's sequencer.

const (
	// progressInterval is the longest silence on a Watch stream. An idle stream then gets a message
	// without events, so its client can tell it from a dead one (A4).
	progressInterval = 10 * time.Second
	// watchRetryTime is how long Watch waits for a leader, or for its user's other calls to finish.
	watchRetryTime = 8 * time.Second
)

// registerRequests registers the RPCs that the sequencer handles: one for each field of pb.Request,
// plus Batch and Watch.
func (s *Server) registerRequests(mux *http.ServeMux) {
	ops := new(pb.Request).ProtoReflect().Descriptor().Fields()
	for i := range ops.Len() {
		s.registerOp(mux, ops.Get(i))
	}
	handleStream(mux, pbconnect.LockServiceBatchProcedure, new(pb.BatchRequest), s.batch)
	handleStream(mux, pbconnect.LockServiceWatchProcedure, new(pb.WatchRequest), s.watch)
}

// registerOp registers an RPC that wraps its request in the field op of a pb.Request, and unwraps
// the field with the same number from the pb.Response.
func (s *Server) registerOp(mux *http.ServeMux, op protoreflect.FieldDescriptor) {
	prototype := new(pb.Request).ProtoReflect().NewField(op).Message().Interface()
	result := new(pb.Response).ProtoReflect().Descriptor().Fields().ByNumber(op.Number())
	handleUnary(mux, pb.Procedure(op), prototype, func(ctx context.Context, in proto.Message) (proto.Message, error) {
		req := new(pb.Request)
		req.ProtoReflect().Set(op, protoreflect.ValueOfMessage(in.ProtoReflect()))
		user := exchangeOf(ctx).User
		s.auditIntervention(user, req)
		resp, err := s.roundTrip(ctx, user, req)
		if err != nil {
			return nil, err
		}
		return resp.ProtoReflect().Get(result).Message().Interface(), nil
	})
}

func (s *Server) batch(ctx context.Context, req *pb.BatchRequest, send sendFunc) error {
	x := exchangeOf(ctx)
	if countLargeReads(req.Requests) > maxBatchLargeReads {
		return x.reject(access.LimitError("batch_list_and_get_requests", maxBatchLargeReads))
	}
	reserved := slices.ContainsFunc(req.Requests, mayBeReserved)
	if err := x.buffer.AddBatch(len(req.Requests), reserved); err != nil {
		return x.reject(err)
	}
	for _, r := range req.Requests {
		s.auditIntervention(x.User, r)
	}

	pending := s.submit(ctx, x.User, req.Requests)
	req.Requests = nil // a parked request must not keep the others in memory
	for {
		items, last := s.await(ctx, pending)
		// After a rejection, slowDown may delay the end of the stream. In that case, flush the last
		// items now instead of together with the end of the stream.
		flushAtEnd := last && x.rejected.Load() == 0
		if err := send(&pb.BatchResponse{Items: items}, flushAtEnd); err != nil {
			pending.fail(asError(err))
			pending.take() // so that the exchange releases the remaining responses' memory
			return err
		}
		if last {
			return nil
		}
	}
}

// watch is a loop over ListEvents. Each poll goes to the current leader and revisions are the same
// on all members, so the stream continues across a leader change (A4).
func (s *Server) watch(ctx context.Context, req *pb.WatchRequest, send sendFunc) error {
	x := exchangeOf(ctx)
	// Count the watch here, because the sequencer counts it only while its poll is parked.
	end, err := x.startWatch()
	if err != nil {
		return err
	}
	defer end()

	var timeout time.Duration // the first message is sent without waiting for an event
	for s.stopping.Err() == nil {
		page, err := s.pollEvents(ctx, req, timeout)
		if err != nil {
			return err
		}
		if err := send(&pb.WatchResponse{Events: page.Events, Revision: page.Revision}, false); err != nil {
			return err
		}
		req.AfterRevision = new(page.Revision)
		timeout = progressInterval
	}
	return errStopping()
}

// pollEvents returns the next page of a watch. It retries transient errors for watchRetryTime.
func (s *Server) pollEvents(ctx context.Context, req *pb.WatchRequest, timeout time.Duration,
) (*pb.ListEventsResponse, error) {
	x := exchangeOf(ctx)
	retries := s.newBackoff()
	var giveUp time.Time
	for {
		user := x.User
		list := &pb.ListEventsRequest{
			AfterRevision: req.AfterRevision,
			Prefix:        req.Prefix,
			SessionId:     req.SessionId,
			PollTimeout:   durationpb.New(timeout),
		}
		resp, err := s.attempt(ctx, user, &pb.Request{Op: &pb.Request_ListEvents{ListEvents: list}})
		timeout = 0 // only the first attempt waits for an event

		if err := x.extend(); err != nil {
			return nil, err
		}
		if !maps.Equal(user.Roles, x.Roles) {
			continue // the page was filtered by the previous roles
		}
		if err == nil {
			return resp.GetListEvents(), nil
		}

		e := asError(err)
		switch {
		case statusCode(e.Reason) == connect.CodeUnavailable && s.stopping.Err() == nil:
			err = pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "cannot reach a leader: %v", e)
		case !e.Transient:
			return nil, e
		}
		if giveUp.IsZero() {
			giveUp = time.Now().Add(watchRetryTime)
		}
		if !retries.wait(ctx, giveUp) {
			return nil, err
		}
	}
}

// countLargeReads returns the number of requests whose response can be a full page.
func countLargeReads(requests []*pb.Request) (n int) {
	for _, req := range requests {
		if request.Is(req, request.Large) {
			n++
		}
	}
	return n
}
