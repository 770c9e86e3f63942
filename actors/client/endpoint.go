package client

import (
	"context"
	"crypto/tls"
	"errors"
	"net"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

// An endpoint holds the RPC clients for one server.
type endpoint struct {
	locks pbconnect.LockServiceClient
	admin pbconnect.AdminServiceClient
}

// unary sends req as the RPC of the same name.
func (e endpoint) unary(ctx context.Context, req *pb.Request) (*pb.Response, error) {
	switch op := req.Op.(type) {
	case *pb.Request_OpenSession:
		resp, err := e.locks.OpenSession(ctx, op.OpenSession)
		return &pb.Response{Result: &pb.Response_OpenSession{OpenSession: resp}}, err
	case *pb.Request_KeepAlive:
		resp, err := e.locks.KeepAlive(ctx, op.KeepAlive)
		return &pb.Response{Result: &pb.Response_KeepAlive{KeepAlive: resp}}, err
	case *pb.Request_CloseSession:
		resp, err := e.locks.CloseSession(ctx, op.CloseSession)
		return &pb.Response{Result: &pb.Response_CloseSession{CloseSession: resp}}, err
	case *pb.Request_Acquire:
		resp, err := e.locks.Acquire(ctx, op.Acquire)
		return &pb.Response{Result: &pb.Response_Acquire{Acquire: resp}}, err
	case *pb.Request_CancelAcquire:
		resp, err := e.locks.CancelAcquire(ctx, op.CancelAcquire)
		return &pb.Response{Result: &pb.Response_CancelAcquire{CancelAcquire: resp}}, err
	case *pb.Request_Renew:
		resp, err := e.locks.Renew(ctx, op.Renew)
		return &pb.Response{Result: &pb.Response_Renew{Renew: resp}}, err
	case *pb.Request_Release:
		resp, err := e.locks.Release(ctx, op.Release)
		return &pb.Response{Result: &pb.Response_Release{Release: resp}}, err
	case *pb.Request_Write:
		resp, err := e.locks.Write(ctx, op.Write)
		return &pb.Response{Result: &pb.Response_Write{Write: resp}}, err
	case *pb.Request_Delete:
		resp, err := e.locks.Delete(ctx, op.Delete)
		return &pb.Response{Result: &pb.Response_Delete{Delete: resp}}, err
	case *pb.Request_Read:
		resp, err := e.locks.Read(ctx, op.Read)
		return &pb.Response{Result: &pb.Response_Read{Read: resp}}, err
	case *pb.Request_GetLock:
		resp, err := e.locks.GetLock(ctx, op.GetLock)
		return &pb.Response{Result: &pb.Response_GetLock{GetLock: resp}}, err
	case *pb.Request_GetSession:
		resp, err := e.locks.GetSession(ctx, op.GetSession)
		return &pb.Response{Result: &pb.Response_GetSession{GetSession: resp}}, err
	case *pb.Request_ListLocks:
		resp, err := e.locks.ListLocks(ctx, op.ListLocks)
		return &pb.Response{Result: &pb.Response_ListLocks{ListLocks: resp}}, err
	case *pb.Request_ListSessions:
		resp, err := e.locks.ListSessions(ctx, op.ListSessions)
		return &pb.Response{Result: &pb.Response_ListSessions{ListSessions: resp}}, err
	case *pb.Request_GetWaitChain:
		resp, err := e.locks.GetWaitChain(ctx, op.GetWaitChain)
		return &pb.Response{Result: &pb.Response_GetWaitChain{GetWaitChain: resp}}, err
	case *pb.Request_ListEvents:
		resp, err := e.locks.ListEvents(ctx, op.ListEvents)
		return &pb.Response{Result: &pb.Response_ListEvents{ListEvents: resp}}, err
	case *pb.Request_Revoke:
		resp, err := e.admin.Revoke(ctx, op.Revoke)
		return &pb.Response{Result: &pb.Response_Revoke{Revoke: resp}}, err
	case *pb.Request_RevokeSession:
		resp, err := e.admin.RevokeSession(ctx, op.RevokeSession)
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
	// The error comes from the network, a proxy or the server's HTTP layer.
	netErr, isNet := errors.AsType[*net.OpError](err)
	_, badCertificate := errors.AsType[*tls.CertificateVerificationError](err)
	_, noTLS := errors.AsType[tls.RecordHeaderError](err)
	alert := isNet && netErr.Op == "remote error" // how crypto/tls reports the server's alerts
	switch code := connect.CodeOf(err); {
	case isNet && netErr.Op == "dial":
		return pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "%v", netErr)
	case badCertificate, noTLS, alert, code == connect.CodeUnauthenticated:
		return pb.Errorf(pb.Reason_REASON_UNAUTHENTICATED, "%v", err)
	case code == connect.CodePermissionDenied:
		return pb.Errorf(pb.Reason_REASON_PERMISSION_DENIED, "%v", err)
	case code == connect.CodeResourceExhausted:
		return pb.Errorf(pb.Reason_REASON_LIMIT_EXCEEDED, "%v", err)
	case code == connect.CodeUnimplemented:
		return pb.Errorf(pb.Reason_REASON_UNSPECIFIED, "the endpoint is not a compatible lkactor server: %v", err)
	}
	return nil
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
