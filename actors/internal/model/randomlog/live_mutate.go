package randomlog

import (
	"fmt"
	"math"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file gives requests boundary values, to test that the engine and the reference model accept
// and reject the same ones.

var boundaryDurations = []*durationpb.Duration{
	{}, {Nanos: 1}, {Nanos: -1}, {Seconds: 1, Nanos: -1}, {Nanos: 1e9}, {Seconds: 1 << 35}, {Seconds: math.MaxInt64},
	durationpb.New(time.Millisecond - 1), durationpb.New(time.Millisecond),
	durationpb.New(100*time.Millisecond - 1), durationpb.New(100 * time.Millisecond),
	durationpb.New(24 * time.Hour), durationpb.New(24*time.Hour + 1),
}

// mutate returns a copy of op with a random field just inside or outside its valid range. Fields
// that have no such range are left unchanged.
func (g *liveGen) mutate(op proto.Message) proto.Message {
	op = proto.Clone(op)
	if req, ok := op.(*pb.AcquireRequest); ok && len(req.Locks) > 0 && g.percent(70) {
		g.mutateSet(req)
		return req
	}
	fields := op.ProtoReflect().Descriptor().Fields()
	field := fields.Get(g.rng.IntN(fields.Len()))
	set := func(v any) { op.ProtoReflect().Set(field, protoreflect.ValueOf(v)) }
	switch field.Name() {
	case "session_id":
		set(choose(g, "", "unknown"))
	case "name", "lock", "key":
		set(g.boundaryText(1024))
	case "value":
		set(g.boundaryText(64 << 10))
	case "latest":
		set(choose[int64](g, math.MinInt64, -1, 1, 1, math.MaxInt64))
	case "once":
		set(choose(g, g.boundaryText(64), g.boundaryText(64), strings.Repeat("é", 33), " ", "a\nb", "\x7f", "\u0085"))
	case "no_wait":
		set(true)
	case "seq":
		set(choose[uint64](g, 0, 0, 0, math.MaxUint64))
	case "token":
		set(choose[int64](g, -1, 0, 1<<62, 1<<62+1))
	case "limit", "max_queue":
		set(choose[uint32](g, 1, math.MaxUint32))
	case "ttl", "min_hold", "poll_timeout":
		duration := choose(g, boundaryDurations...)
		set(proto.Clone(duration).ProtoReflect())
	case "mode":
		// Each of these could become a second invalid field.
		for _, name := range []protoreflect.Name{"limit", "latest", "once"} {
			op.ProtoReflect().Clear(fields.ByName(name))
		}
		set(choose[protoreflect.EnumNumber](g, -1, 2, 3, 257))
	case "metadata":
		many := map[string]string{}
		for i := range choose(g, 32, 33) {
			many[fmt.Sprint(i)] = ""
		}
		large := map[string]string{"k": g.boundaryText(4095)}
		op.ProtoReflect().Clear(field)
		entries := op.ProtoReflect().Mutable(field).Map()
		for key, value := range choose(g, many, large, map[string]string{"": "v"}) {
			entries.Set(protoreflect.ValueOfString(key).MapKey(), protoreflect.ValueOfString(value))
		}
	}
	return op
}

// mutateSet changes a field of one lock, or names a lock twice.
func (g *liveGen) mutateSet(req *pb.AcquireRequest) {
	i := g.rng.IntN(len(req.Locks))
	if g.percent(10) {
		req.Locks = append(req.Locks, &pb.Claim{Lock: req.Locks[i].Lock})
		return
	}
	req.Locks[i] = g.mutate(req.Locks[i]).(*pb.Claim)
}

func (g *liveGen) boundaryText(maxBytes int) string {
	long := strings.Repeat("x", maxBytes+1)
	return choose(g, "", "\xff", long, long[1:])
}
