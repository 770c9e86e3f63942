package transport

import (
	"context"
	"errors"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file translates between the protocol's pb.Request and Connect's RPCs. It finds the RPC for a
// request by reflection, so a new operation needs no code here.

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
	op, message := operationOf(req)
	if op == nil {
		return nil, pb.Errorf(pb.Reason_REASON_INVALID_ARGUMENT, "the request is empty")
	}
	// An operation and its result have the same field number.
	out := new(pb.Response)
	result := out.ProtoReflect().Descriptor().Fields().ByNumber(op.Number())
	rpc := c.unaryClient(op, result)

	defer c.finishCall()
	resp, err := rpc.CallUnary(ctx, connect.NewRequest(&anyMessage{message.Interface()}))
	if err != nil {
		return nil, err
	}
	value := protoreflect.ValueOfMessage(resp.Msg.ProtoReflect())
	out.ProtoReflect().Set(result, value)
	return out, nil
}

// operationOf returns the field of req that is set, and its value. Both are nil if req is empty.
func operationOf(req *pb.Request) (protoreflect.FieldDescriptor, protoreflect.Message) {
	m := req.ProtoReflect()
	oneof := m.Descriptor().Oneofs().ByName("op")
	op := m.WhichOneof(oneof)
	if op == nil {
		return nil, nil
	}
	return op, m.Get(op).Message()
}

// unaryClient returns the Connect client for a field of pb.Request. Its responses have the type of
// result, which is a field of pb.Response.
func (c *conn) unaryClient(op, result protoreflect.FieldDescriptor) *connect.Client[anyMessage, anyMessage] {
	client, ok := c.rpcs.Load(op)
	if !ok {
		initResponse := func(_ connect.Spec, resp any) error {
			empty := new(pb.Response).ProtoReflect().NewField(result)
			resp.(*anyMessage).Message = empty.Message().Interface()
			return nil
		}
		client = connect.NewClient[anyMessage, anyMessage](c, c.url+pb.Procedure(op),
			clientOptions(), connect.WithResponseInitializer(initResponse))
		c.rpcs.Store(op, client)
	}
	return client.(*connect.Client[anyMessage, anyMessage])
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
	// See maxResponseBytes. Connect has the same code for a proxy's reset of the stream, which may
	// follow the request's success. Only the text tells them apart.
	if connect.CodeOf(err) == connect.CodeResourceExhausted && !strings.Contains(err.Error(), "ENHANCE_YOUR_CALM") {
		return pb.Errorf(pb.Reason_REASON_LIMIT_EXCEEDED, "%v", err)
	}
	return nil
}

// rpcError makes an RPC error match the sentinel for its reason, if it has one.
func rpcError(err error) error {
	if rejection := rejectionOf(err); rejection != nil {
		return rejectedError{rejection}
	}
	if notSent, ok := errors.AsType[notSentError](err); ok {
		return notSent // without Connect's prefix
	}
	return err
}

// encode returns the encoding of req. It rejects a request that cannot be sent, which would
// otherwise fail its whole batch.
func encode(req *pb.Request) ([]byte, *pb.Error) {
	data, err := proto.Marshal(req)
	if err == nil && len(data) <= maxRequestBytes {
		return data, nil
	}
	if locks := req.GetAcquire().GetLocks(); err == nil && len(locks) > 0 {
		tooLarge := pb.Errorf(pb.Reason_REASON_LIMIT_EXCEEDED, "the request for %d locks exceeds the "+
			"request_bytes limit of %d; use fewer locks or shorter names", len(locks), maxBodyBytes)
		tooLarge.Field = "request_bytes"
		return nil, tooLarge
	}

	// Encode the fields one at a time to find the invalid one.
	invalid := pb.Errorf(pb.Reason_REASON_INVALID_ARGUMENT, "request exceeds %d bytes", maxRequestBytes)
	_, message := operationOf(req)
	message.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		name := string(field.Name())
		single := message.New()
		single.Set(field, value)
		if data, err := proto.Marshal(single.Interface()); err != nil {
			invalid.Field = name
			invalid.Message = name + " must be valid UTF-8"
		} else if len(data) > maxRequestBytes {
			invalid.Field = name
			invalid.Message = name + " is too long"
		}
		return invalid.Field == ""
	})
	return nil, invalid
}
