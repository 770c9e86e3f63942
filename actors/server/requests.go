package server

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

const (
	// progressInterval is the longest silence on a Watch stream (A4).
	progressInterval = 10 * time.Second
	// watchLeaderWait is how long Watch keeps repeating polls that reach no leader.
	watchLeaderWait = 5 * time.Second
)

// registerRequests registers the RPCs that the sequencer answers: one for each field of
// pb.Request, plus Batch and Watch.
func (s *Server) registerRequests(mux *http.ServeMux) {
	procedures := make(map[protoreflect.FullName]string) // by request type
	for _, file := range []protoreflect.FileDescriptor{pb.File_lkactor_v1_lock_proto, pb.File_lkactor_v1_admin_proto} {
		service := file.Services().Get(0)
		for i := range service.Methods().Len() {
			method := service.Methods().Get(i)
			procedures[method.Input().FullName()] = fmt.Sprintf("/%s/%s", service.FullName(), method.Name())
		}
	}
	ops := new(pb.Request).ProtoReflect().Descriptor().Fields()
	for i := range ops.Len() {
		s.registerOp(mux, procedures[ops.Get(i).Message().FullName()], ops.Get(i))
	}
	handleStream(mux, pbconnect.LockServiceBatchProcedure, new(pb.BatchRequest), s.batch)
	handleStream(mux, pbconnect.LockServiceWatchProcedure, new(pb.WatchRequest), s.watch)
}

// registerOp registers an RPC that wraps its request in the field op of a pb.Request, and unwraps
// the field with the same number from the pb.Response.
func (s *Server) registerOp(mux *http.ServeMux, procedure string, op protoreflect.FieldDescriptor) {
	prototype := new(pb.Request).ProtoReflect().NewField(op).Message().Interface()
	result := new(pb.Response).ProtoReflect().Descriptor().Fields().ByNumber(op.Number())
	handleUnary(mux, procedure, prototype, func(ctx context.Context, in proto.Message) (proto.Message, error) {
		req := new(pb.Request)
		req.ProtoReflect().Set(op, protoreflect.ValueOfMessage(in.ProtoReflect()))
		resp, err := s.roundTrip(ctx, exchangeOf(ctx).identity, req)
		if err != nil {
			return nil, err
		}
		return resp.ProtoReflect().Get(result).Message().Interface(), nil
	})
}

func (s *Server) batch(ctx context.Context, req *pb.BatchRequest, send sendFunc) error {
	if n := len(req.Requests); n > maxBatchRequests {
		return pb.Errorf(pb.Reason_REASON_LIMIT_EXCEEDED,
			"batch of %d requests exceeds the limit of %d", n, maxBatchRequests)
	}
	if n := countLargeReads(req.Requests); n > maxBatchLargeReads {
		return pb.Errorf(pb.Reason_REASON_LIMIT_EXCEEDED,
			"batch with %d List and Get requests exceeds the limit of %d", n, maxBatchLargeReads)
	}
	pending := s.submit(ctx, exchangeOf(ctx).identity, req.Requests)
	for {
		items, last := s.await(ctx, pending)
		if err := send(&pb.BatchResponse{Items: items}, last); err != nil || last {
			return err
		}
	}
}

// watch is a loop over ListEvents. Each poll goes to the current leader and revisions are the same
// on all members, so the stream continues across a leader change (A4).
func (s *Server) watch(ctx context.Context, req *pb.WatchRequest, send sendFunc) error {
	x := exchangeOf(ctx)
	after := req.AfterRevision
	var timeout time.Duration // zero for the first message, and after a failed poll
	var giveUp time.Time      // zero unless the last poll failed
	for {
		resp, err := s.roundTrip(ctx, x.identity, &pb.Request{Op: &pb.Request_ListEvents{
			ListEvents: &pb.ListEventsRequest{
				AfterRevision: after,
				Prefix:        req.Prefix,
				SessionId:     req.SessionId,
				PollTimeout:   durationpb.New(timeout),
			},
		}})
		if err != nil {
			if statusCode(asError(err).Reason) != connect.CodeUnavailable {
				return err
			}
			if giveUp.IsZero() {
				giveUp, timeout = time.Now().Add(watchLeaderWait), 0
			}
			if time.Now().After(giveUp) {
				return pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "cannot reach a leader: %v", err)
			}
			if !s.pause(ctx) {
				return err
			}
		} else {
			if err := x.extend(RoleViewer); err != nil {
				return err
			}
			page := resp.GetListEvents()
			if err := send(&pb.WatchResponse{Events: page.Events, Revision: page.Revision}, false); err != nil {
				return err
			}
			after, giveUp, timeout = &page.Revision, time.Time{}, progressInterval
		}
		if s.stopping.Err() != nil {
			return errStopping()
		}
	}
}

// countLargeReads returns the number of requests whose response can be a full page.
func countLargeReads(requests []*pb.Request) (n int) {
	for _, req := range requests {
		switch req.GetOp().(type) {
		case *pb.Request_ListLocks, *pb.Request_ListSessions, *pb.Request_ListEvents,
			*pb.Request_GetLock, *pb.Request_GetSession, *pb.Request_GetWaitChain:
			n++
		}
	}
	return n
}
