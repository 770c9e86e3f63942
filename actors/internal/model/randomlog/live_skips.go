package randomlog

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/actors/internal/model/reference"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file generates the options latest and once, by which a lock skips a request. The lock keeps
// their state in stored values, its records, which users can overwrite.

// version returns one of a few versions that rise with the log, so that requests arrive both in and
// out of order (N13).
func (g *liveGen) version() int64 { return int64(1 + len(g.log)/15 + g.rng.IntN(3)) }

// value returns one of a few values that change with the log, so that only some are recorded (N14).
// Some are substrings of others.
func (g *liveGen) value() string {
	return fmt.Sprintf(choose(g, "%d", "%d", "%d é"), len(g.log)/20+g.rng.IntN(2))
}

// makeSkippable gives an exclusive claim a version, a value or both.
func (g *liveGen) makeSkippable(claim *pb.Claim) {
	if g.percent(70) {
		claim.Latest = g.version()
		claim.NoWait = false
		claim.MaxQueue = 0
	}
	if claim.Latest == 0 || g.percent(40) {
		claim.Once = g.value()
	}
}

// finishJob lets the first holder of a lock record its value and release, so that the queue moves.
func (g *liveGen) finishJob() {
	lock := g.lock()
	holders := g.model.Apply(Command(int64(g.now), "", &pb.GetLockRequest{Lock: lock})).GetGetLock().Lock.Holders
	if len(holders) == 0 {
		return
	}
	h := holders[0]
	user := h.Session.User
	token := h.Lease.Token
	if h.Once != "" && g.percent(70) {
		if g.percent(20) { // the value is then recorded while requests for it are still queued
			g.send(user, &pb.WriteRequest{Lock: lock, Key: reference.OnceKey, Value: h.Once, Token: token})
		}
		g.send(user, &pb.MarkDoneRequest{Lock: lock, Once: h.Once, Token: token})
	}
	g.send(user, &pb.ReleaseRequest{SessionId: h.Session.Id, Lock: lock, Token: token, SkipMinHold: g.percent(70)})
}

// useRecords records a value, or reads or rewrites a record.
func (g *liveGen) useRecords(c *client) {
	lock, token := g.lease(c)
	if g.percent(60) {
		g.send(c.user, &pb.MarkDoneRequest{Lock: lock, Once: g.value(), Token: token})
		return
	}
	key := choose(g, reference.LatestKey, reference.OnceKey)
	req := choose[proto.Message](g,
		&pb.WriteRequest{Lock: lock, Key: key, Token: token, Value: g.record(key)},
		&pb.WriteRequest{Lock: lock, Key: key, Token: token, Value: g.record(key)},
		&pb.DeleteRequest{Lock: lock, Key: key, Token: token},
		&pb.ReadRequest{Lock: lock, Key: key},
		&pb.ReadRequest{Lock: lock, Key: key})
	g.send(c.user, req)
}

// record returns new contents for a record, which may be malformed or full.
func (g *liveGen) record(key string) string {
	if key == reference.LatestKey {
		format := choose(g, "%d", "%d", "0%d", "+%d", "-%d", "%d\n", "%d_0", "%d0000000000000000000")
		return fmt.Sprintf(format, g.version()+choose[int64](g, -1, 2))
	}
	first := g.value()
	return first + choose(g, "", "\n", "\r\n", "\n\n"+g.value(),
		strings.Repeat("\nx", 998+g.rng.IntN(3)),
		"\n"+strings.Repeat("x", 64<<10-len(first)-1))
}
