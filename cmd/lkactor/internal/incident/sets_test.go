package incident

import (
	"testing"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func (r *recorder) yield(name string, token int64) {
	req := &pb.ReleaseRequest{SessionId: name, Lock: "L", Token: token, Yielded: true}
	r.step(&pb.Request{Op: &pb.Request_Release{Release: req}})
}

func TestExplainShowsYieldsAsWaiting(t *testing.T) {
	r := newRecorder(t)
	r.acquire("a", 0, "")
	r.acquire("b", 0, "")
	r.yield("a", 1)
	try := &pb.AcquireRequest{SessionId: "a", Seq: 2, Lock: "L", NoWait: true, WillWait: true}
	r.step(&pb.Request{Op: &pb.Request_Acquire{Acquire: try}})
	r.close("b")

	r.explain("", `token 1 of "a" was yielded unused after 2s, while its job waited for another lock`,
		"!released", "0 rejected requests", "1 grant yielded unused")
	r.explain("--json", `"event":"yielded"`, `!"event":"failed"`)
	r.explain("--problems", "No problems found", "!yielded")
	r.explain("--at 2026-03-01T03:00:04Z", `held by "b"`, `!"a"`)
	for _, format := range []string{"svg", "html"} {
		r.explain("--format "+format, "a waits for another lock", "!a holds", "b holds token 2")
	}
}

func TestNextHolderAfterALossHasUsedItsLease(t *testing.T) {
	r := newRecorder(t)
	r.acquire("a", 0, "")
	r.step(&pb.Request{Op: &pb.Request_Revoke{Revoke: &pb.RevokeRequest{Lock: "L", Token: 1, Force: true}}})
	r.acquire("b", 0, "")
	r.yield("b", 2)
	r.explain("--problems", `"b" with token 2 at 03:00:03, which yielded it unused`)
	r.acquire("c", 0, "")
	r.explain("--problems", `next holder:    "c" with token 3`, "!yielded")
}
