package server

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A payload is the request or response of any RPC. The codecs store a decoding error in it instead
// of returning one, because Connect would send that error without a reason.
type payload struct {
	proto.Message
	err error
}

// reject records a decoding error, if there is one.
func (p *payload) reject(err error) {
	if err != nil {
		p.err = pb.Errorf(pb.Reason_REASON_INVALID_ARGUMENT, "invalid %s: %s",
			p.ProtoReflect().Descriptor().Name(), strings.ToValidUTF8(err.Error(), "?"))
	}
}

// jsonCodec rejects unknown fields, so that a misspelled option is not silently ignored. It writes
// zero values, so that a script need not handle missing fields.
type jsonCodec struct{}

func (jsonCodec) Name() string { return "json" }

func (jsonCodec) Marshal(m any) ([]byte, error) {
	return protojson.MarshalOptions{EmitDefaultValues: true}.Marshal(m.(proto.Message))
}

func (jsonCodec) Unmarshal(data []byte, m any) error {
	if p := m.(*payload); len(data) > 0 {
		p.reject(protojson.Unmarshal(data, p.Message))
	}
	return nil
}

// binaryCodec rejects unknown fields, so that an option of a newer client is not silently ignored.
type binaryCodec struct{}

func (binaryCodec) Name() string { return "proto" }

func (c binaryCodec) Marshal(m any) ([]byte, error) { return c.MarshalAppend(nil, m) }

// MarshalAppend lets Connect reuse its buffers.
func (binaryCodec) MarshalAppend(buf []byte, m any) ([]byte, error) {
	return proto.MarshalOptions{}.MarshalAppend(buf, m.(proto.Message))
}

func (binaryCodec) Unmarshal(data []byte, m any) error {
	p := m.(*payload)
	p.reject(unmarshalStrict(data, p.Message))
	return nil
}

func unmarshalStrict(data []byte, m proto.Message) error {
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
