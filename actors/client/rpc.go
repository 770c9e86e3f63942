package client

import (
	"context"
	"errors"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

func clientOptions() connect.ClientOption {
	return connect.WithClientOptions(
		connect.WithAcceptCompression("gzip", nil, nil),
		connect.WithReadMaxBytes(maxResponseBytes),
	)
}

// rpcClient returns the Connect client for a procedure. The generated constructors would set up
// every procedure, although a typical job calls only four.
func rpcClient[Req, Resp any](c *conn, procedure string) *connect.Client[Req, Resp] {
	client, ok := c.rpcs.Load(procedure)
	if !ok {
		client = connect.NewClient[Req, Resp](c, c.url+procedure, clientOptions())
		c.rpcs.Store(procedure, client)
	}
	return client.(*connect.Client[Req, Resp])
}

// invoke makes a unary RPC.
func invoke[Resp, Req any](ctx context.Context, c *conn, procedure string, req *Req) (*Resp, error) {
	defer c.finishCall()
	resp, err := rpcClient[Req, Resp](c, procedure).CallUnary(ctx, connect.NewRequest(req))
	if err != nil {
		return nil, err
	}
	return resp.Msg, nil
}

// unary sends req as the RPC of the same name.
func (c *conn) unary(ctx context.Context, req *pb.Request) (*pb.Response, error) {
	switch op := req.Op.(type) {
	case *pb.Request_OpenSession:
		resp, err := invoke[pb.OpenSessionResponse](ctx, c, pbconnect.LockServiceOpenSessionProcedure, op.OpenSession)
		return &pb.Response{Result: &pb.Response_OpenSession{OpenSession: resp}}, err
	case *pb.Request_KeepAlive:
		resp, err := invoke[pb.KeepAliveResponse](ctx, c, pbconnect.LockServiceKeepAliveProcedure, op.KeepAlive)
		return &pb.Response{Result: &pb.Response_KeepAlive{KeepAlive: resp}}, err
	case *pb.Request_CloseSession:
		resp, err := invoke[pb.CloseSessionResponse](ctx, c, pbconnect.LockServiceCloseSessionProcedure, op.CloseSession)
		return &pb.Response{Result: &pb.Response_CloseSession{CloseSession: resp}}, err
	case *pb.Request_Acquire:
		resp, err := invoke[pb.AcquireResponse](ctx, c, pbconnect.LockServiceAcquireProcedure, op.Acquire)
		return &pb.Response{Result: &pb.Response_Acquire{Acquire: resp}}, err
	case *pb.Request_CancelAcquire:
		resp, err := invoke[pb.CancelAcquireResponse](ctx, c, pbconnect.LockServiceCancelAcquireProcedure, op.CancelAcquire)
		return &pb.Response{Result: &pb.Response_CancelAcquire{CancelAcquire: resp}}, err
	case *pb.Request_Renew:
		resp, err := invoke[pb.RenewResponse](ctx, c, pbconnect.LockServiceRenewProcedure, op.Renew)
		return &pb.Response{Result: &pb.Response_Renew{Renew: resp}}, err
	case *pb.Request_Release:
		resp, err := invoke[pb.ReleaseResponse](ctx, c, pbconnect.LockServiceReleaseProcedure, op.Release)
		return &pb.Response{Result: &pb.Response_Release{Release: resp}}, err
	case *pb.Request_Write:
		resp, err := invoke[pb.WriteResponse](ctx, c, pbconnect.LockServiceWriteProcedure, op.Write)
		return &pb.Response{Result: &pb.Response_Write{Write: resp}}, err
	case *pb.Request_Delete:
		resp, err := invoke[pb.DeleteResponse](ctx, c, pbconnect.LockServiceDeleteProcedure, op.Delete)
		return &pb.Response{Result: &pb.Response_Delete{Delete: resp}}, err
	case *pb.Request_Read:
		resp, err := invoke[pb.ReadResponse](ctx, c, pbconnect.LockServiceReadProcedure, op.Read)
		return &pb.Response{Result: &pb.Response_Read{Read: resp}}, err
	case *pb.Request_GetLock:
		resp, err := invoke[pb.GetLockResponse](ctx, c, pbconnect.LockServiceGetLockProcedure, op.GetLock)
		return &pb.Response{Result: &pb.Response_GetLock{GetLock: resp}}, err
	case *pb.Request_GetSession:
		resp, err := invoke[pb.GetSessionResponse](ctx, c, pbconnect.LockServiceGetSessionProcedure, op.GetSession)
		return &pb.Response{Result: &pb.Response_GetSession{GetSession: resp}}, err
	case *pb.Request_ListLocks:
		resp, err := invoke[pb.ListLocksResponse](ctx, c, pbconnect.LockServiceListLocksProcedure, op.ListLocks)
		return &pb.Response{Result: &pb.Response_ListLocks{ListLocks: resp}}, err
	case *pb.Request_ListSessions:
		resp, err := invoke[pb.ListSessionsResponse](ctx, c, pbconnect.LockServiceListSessionsProcedure, op.ListSessions)
		return &pb.Response{Result: &pb.Response_ListSessions{ListSessions: resp}}, err
	case *pb.Request_GetWaitChain:
		resp, err := invoke[pb.GetWaitChainResponse](ctx, c, pbconnect.LockServiceGetWaitChainProcedure, op.GetWaitChain)
		return &pb.Response{Result: &pb.Response_GetWaitChain{GetWaitChain: resp}}, err
	case *pb.Request_ListEvents:
		resp, err := invoke[pb.ListEventsResponse](ctx, c, pbconnect.LockServiceListEventsProcedure, op.ListEvents)
		return &pb.Response{Result: &pb.Response_ListEvents{ListEvents: resp}}, err
	case *pb.Request_Revoke:
		resp, err := invoke[pb.RevokeResponse](ctx, c, pbconnect.AdminServiceRevokeProcedure, op.Revoke)
		return &pb.Response{Result: &pb.Response_Revoke{Revoke: resp}}, err
	case *pb.Request_RevokeSession:
		resp, err := invoke[pb.RevokeSessionResponse](ctx, c, pbconnect.AdminServiceRevokeSessionProcedure, op.RevokeSession)
		return &pb.Response{Result: &pb.Response_RevokeSession{RevokeSession: resp}}, err
	}
	return nil, pb.Errorf(pb.Reason_REASON_INVALID_ARGUMENT, "no RPC for %T", req.Op)
}

// rejectionOf converts an RPC error to a rejection. It returns nil if the outcome is unknown.
func rejectionOf(err error) *pb.Error {
	if rejection, ok := errors.AsType[*pb.Error](err); ok {
		return rejection
	}
	if rpcErr, ok := errors.AsType[*connect.Error](err); ok {
		for _, detail := range rpcErr.Details() {
			value, _ := detail.Value() // nil for an unknown type
			if rejection, ok := value.(*pb.Error); ok {
				return rejection
			}
		}
	}
	if err != nil && connect.CodeOf(err) == connect.CodeResourceExhausted { // see maxResponseBytes
		return pb.Errorf(pb.Reason_REASON_LIMIT_EXCEEDED, "%v", err)
	}
	return nil
}

// rpcError makes an RPC error match the sentinel for its reason, if it has one.
func rpcError(err error) error {
	if rejection := rejectionOf(err); rejection != nil {
		return rejectedError{rejection}
	}
	return err
}

// needsFailover reports whether another endpoint or a new connection might avoid err.
func needsFailover(err error) bool {
	switch reasonOf(err) {
	case pb.Reason_REASON_UNSPECIFIED, pb.Reason_REASON_NOT_LOGGED, pb.Reason_REASON_OUTCOME_UNKNOWN,
		pb.Reason_REASON_STOPPED, pb.Reason_REASON_UNAUTHENTICATED:
		return err != nil
	}
	return false
}

// isClientRejected reports whether an endpoint rejected the client without examining the request.
// That is usually a misconfiguration, but also happens while credentials rotate or a proxy reloads.
func isClientRejected(err error) bool {
	return reasonOf(err) == pb.Reason_REASON_UNAUTHENTICATED || errors.Is(err, errIncompatible)
}

// isOverload reports whether err is a limit on concurrent work, as opposed to a quota on state.
func isOverload(err error) bool {
	detail, _ := errors.AsType[*pb.Error](err)
	return detail.GetReason() == pb.Reason_REASON_LIMIT_EXCEEDED &&
		slices.Contains([]string{"in_flight", "in_flight_bytes", "buffered_bytes", "calls"}, detail.Field)
}

// encodedSize returns the size of req in bytes. It rejects a request that cannot be sent, which
// would otherwise fail its whole batch.
func encodedSize(req *pb.Request) (int, *pb.Error) {
	if data, err := proto.Marshal(req); err == nil && len(data) <= maxRequestBytes {
		return len(data), nil
	}
	// Encode the fields one at a time to find the invalid one.
	invalid := pb.Errorf(pb.Reason_REASON_INVALID_ARGUMENT, "request exceeds %d bytes", maxRequestBytes)
	outer := req.ProtoReflect()
	op := outer.Get(outer.WhichOneof(outer.Descriptor().Oneofs().ByName("op"))).Message()
	op.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		single, name := op.New(), string(field.Name())
		single.Set(field, value)
		if data, err := proto.Marshal(single.Interface()); err != nil {
			invalid.Field, invalid.Message = name, name+" must be valid UTF-8"
		} else if len(data) > maxRequestBytes {
			invalid.Field, invalid.Message = name, name+" is too long"
		}
		return invalid.Field == ""
	})
	return 0, invalid
}
