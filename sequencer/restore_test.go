package sequencer

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func (h *harness) snapshot() (all []*pb.SnapshotRecord) {
	s, err := h.Replica().Snapshot()
	if err != nil {
		h.t.Fatal(err)
	}
	defer s.Close()
	for records, err := s.Next(); err != io.EOF; records, err = s.Next() {
		if err != nil {
			h.t.Fatal(err)
		}
		all = append(all, records...)
	}
	return all
}

func restoreFrom(records []*pb.SnapshotRecord) (*Machine, error) {
	return Restore(func() (next *pb.SnapshotRecord, _ error) {
		if len(records) == 0 {
			return nil, io.EOF
		}
		next, records = records[0], records[1:]
		return next, nil
	})
}

func TestRestoreRejectsInconsistentSnapshots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, Config{}, false)
		h.call("a open_session")
		h.call("b open_session")
		h.call("a acquire seq:1 lock:'L'")
		h.call("b acquire seq:1 lock:'M'")
		h.call("b acquire seq:2 lock:'L' poll_timeout:{}")

		var engine *pb.EngineState
		var a, b *pb.SessionState
		var l, m *pb.LockState
		for want, corrupt := range map[string]func(){
			"unexpected EOF":                  func() { engine.LockCount++ },
			"do not match":                    func() { engine.SessionCount++; engine.LockCount-- },
			"upgrade lkactor":                 func() { engine.ClusterVersion = ClusterVersion + 1 },
			"a counter is out of range":       func() { engine.TokenFloor = -1 },
			"should have expired":             func() { engine.Time = a.Deadline },
			"the ID is empty or not unique":   func() { a.Info.Id = b.Info.Id },
			"age 2 is out of range":           func() { a.Info.Age = 2 },
			"the TTL or deadline":             func() { a.Ttl = 0 },
			"no record of its last acquire":   func() { a.LastLock = "M" },
			"contradicts the session":         func() { b.LastLock = "M" },
			"the name is empty or not unique": func() { l.Name = "M" },
			"never issued":                    func() { l.LastToken = 0 },
			"accepted token 2":                func() { l.AcceptedToken = 2 },
			`"x": not found`:                  func() { l.Claims[0].SessionId = "x" },
			"an option or time":               func() { l.Claims[1].Options.Ttl = -1 },
			"time is out of range":            func() { l.Claims[0].Since = -1 },
			"conflicts with another":          func() { l.LastToken, l.Claims[1].Token = 2, 2 },
			"should have been granted":        func() { l.Claims = l.Claims[1:] },
			"has a cycle": func() {
				request := proto.CloneOf(l.Claims[1])
				request.SessionId, a.LastLock, a.LastStatus = a.Info.Id, "M", b.LastStatus
				m.Claims = append(m.Claims, request)
			},
		} {
			r := h.snapshot()
			engine, b, a, m, l = r[0].GetEngine(), r[1].GetSession(), r[2].GetSession(), r[3].GetLock(), r[4].GetLock()
			corrupt()
			if _, err := restoreFrom(r); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got error %v, want one with %q", err, want)
			}
		}
	})
}
