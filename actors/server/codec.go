package server

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// These codecs replace Connect's own. They reject unknown fields, and they encode and decode within
// the user's limits on memory and concurrent work; see usage.go.

// errBatchTooLong rejects a batch with too many requests. The check precedes decoding, because an
// empty request takes 30 times as much memory once it is decoded.
var errBatchTooLong = access.LimitError("batch_requests", maxBatchRequests)

// An inbound is the encoded request of any RPC. The codecs leave decoding to the handler, which
// knows the user and can attach a pb.Reason to an error.
type inbound struct {
	data      []byte
	unmarshal func([]byte, proto.Message) error
}

// decode returns the request in a new message of the same type as prototype. It drops the encoded
// form, because the call may be parked for a long time.
func decode[Req proto.Message](x *exchange, in *inbound, prototype Req) (req Req, err error) {
	req = prototype.ProtoReflect().New().Interface().(Req)
	if len(in.data) > 0 {
		x.usage.withCodec(len(in.data), func() { err = in.unmarshal(in.data, req) })
	}
	in.data = nil
	x.body.Reset(nil)
	if err == errBatchTooLong {
		return req, x.reject(errBatchTooLong)
	}
	if err != nil {
		err = pb.Errorf(pb.Reason_REASON_INVALID_ARGUMENT, "invalid %s: %.500s",
			proto.MessageName(req).Name(), strings.ToValidUTF8(err.Error(), "?"))
	}
	return req, err
}

// An outbound is the response of any RPC.
type outbound struct {
	message proto.Message
	x       *exchange
}

// encode appends the encoding of m to buf. m is an *outbound, or a message that Connect has built
// for an error.
func encode(buf []byte, m any, marshal func([]byte, proto.Message) ([]byte, error)) (data []byte, err error) {
	out, ok := m.(*outbound)
	if !ok {
		return marshal(buf, m.(proto.Message))
	}
	buffer := &out.x.buffer
	out.x.usage.withCodec(buffer.Size(), func() { data, err = marshal(buf, out.message) })
	buffer.AddEncoded(len(data))
	return data, err
}

// jsonCodec rejects unknown fields, so that a misspelled option is not silently ignored. It writes
// zero values, so that a script need not handle missing fields.
type jsonCodec struct{}

func (jsonCodec) Name() string { return "json" }

func (jsonCodec) Marshal(m any) ([]byte, error) {
	return encode(nil, m, protojson.MarshalOptions{EmitDefaultValues: true}.MarshalAppend)
}

func (jsonCodec) Unmarshal(data []byte, m any) error {
	*m.(*inbound) = inbound{bytes.Clone(data), unmarshalJSON}
	return nil
}

func unmarshalJSON(data []byte, m proto.Message) error {
	if _, ok := m.(*pb.BatchRequest); ok {
		var batch struct{ Requests requestCount }
		if err := json.Unmarshal(data, &batch); err != nil {
			return err
		}
	}
	return protojson.Unmarshal(data, m)
}

// A requestCount checks the length of a JSON array without storing it.
type requestCount struct{}

func (*requestCount) UnmarshalJSON(data []byte) error {
	var requests []struct{}
	_ = json.Unmarshal(data, &requests) // protojson reports type errors
	if len(requests) > maxBatchRequests {
		return errBatchTooLong
	}
	return nil
}

// binaryCodec rejects unknown fields, so that an option of a newer client is not silently ignored.
type binaryCodec struct{}

func (binaryCodec) Name() string { return "proto" }

func (c binaryCodec) Marshal(m any) ([]byte, error) { return c.MarshalAppend(nil, m) }

// MarshalAppend lets Connect reuse its buffers.
func (binaryCodec) MarshalAppend(buf []byte, m any) ([]byte, error) {
	return encode(buf, m, proto.MarshalOptions{}.MarshalAppend)
}

func (binaryCodec) Unmarshal(data []byte, m any) error {
	*m.(*inbound) = inbound{bytes.Clone(data), unmarshalBinary}
	return nil
}

// countFields returns the number of well-formed fields at the start of an encoded message.
func countFields(data []byte) int {
	for n := 0; ; n++ {
		_, _, size := protowire.ConsumeField(data)
		if size < 0 {
			return n
		}
		data = data[size:]
	}
}

func unmarshalBinary(data []byte, m proto.Message) error {
	if _, ok := m.(*pb.BatchRequest); ok && countFields(data) > maxBatchRequests {
		return errBatchTooLong
	}

	// Walking a message by reflection is slow. Skip it if the known fields account for all bytes.
	err := proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(data, m)
	if err != nil || proto.Size(m) == len(data) {
		return err
	}
	if err := proto.Unmarshal(data, m); err != nil {
		return err
	}
	return protorange.Range(m.ProtoReflect(), func(path protopath.Values) error {
		last := path.Index(-1)
		if last.Step.Kind() != protopath.UnknownAccessStep {
			return nil
		}
		number, _, _ := protowire.ConsumeTag(last.Value.Bytes())
		return fmt.Errorf("unknown field %d in %v", number, path.Path[:path.Len()-1])
	})
}
