package client

import (
	"context"
	"errors"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/leasekeeper/lkactor/sequencer/pb"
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

// An anyMessage wraps any request or response, so that unary needs only one instantiation of the
// generic connect.Client.
type anyMessage struct{ proto.Message }

// unary sends req as a unary call to the RPC that is named after its operation.
func (c *conn) unary(ctx context.Context, req *pb.Request) (*pb.Response, error) {
	in, out := req.ProtoReflect(), new(pb.Response)
	op := in.WhichOneof(in.Descriptor().Oneofs().ByName("op"))
	if op == nil {
		return nil, pb.Errorf(pb.Reason_REASON_INVALID_ARGUMENT, "the request is empty")
	}
	result := out.ProtoReflect().Descriptor().Fields().ByNumber(op.Number())
	rpc, ok := c.rpcs.Load(op)
	if !ok {
		rpc = connect.NewClient[anyMessage, anyMessage](c, c.url+pb.Procedure(op), clientOptions(),
			connect.WithResponseInitializer(func(_ connect.Spec, resp any) error {
				resp.(*anyMessage).Message = new(pb.Response).ProtoReflect().NewField(result).Message().Interface()
				return nil
			}))
		c.rpcs.Store(op, rpc)
	}
	defer c.finishCall()
	resp, err := rpc.(*connect.Client[anyMessage, anyMessage]).CallUnary(ctx,
		connect.NewRequest(&anyMessage{in.Get(op).Message().Interface()}))
	if err != nil {
		return nil, err
	}
	out.ProtoReflect().Set(result, protoreflect.ValueOfMessage(resp.Msg.ProtoReflect()))
	return out, nil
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

// isOverload reports whether err comes from a limit on concurrent work. A retry can succeed after
// such an error, unlike after exceeding a quota on stored state.
func isOverload(err error) bool {
	detail, _ := errors.AsType[*pb.Error](err)
	return detail.GetTransient()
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
