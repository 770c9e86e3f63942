package randomlog

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file has the random actions from which [Commands] builds a log. Each sends about one request
// for a client. The setups at the end build large states that random actions would rarely reach.

// actions lists everything but new acquires. The weights are relative, and add up to about 100.
var actions = []struct {
	weight int
	run    func(*liveGen, *client)
}{
	{12, (*liveGen).retry},
	{7, (*liveGen).cancel},
	{15, (*liveGen).release},
	{7, (*liveGen).renew},
	{11, (*liveGen).keepAlive},
	{2, (*liveGen).close},
	{6, (*liveGen).revoke},
	{11, (*liveGen).store},
	{14, (*liveGen).inspect},
	{9, (*liveGen).duplicate},
	{6, (*liveGen).maintain},
}

func (g *liveGen) open(c *client) {
	req := &pb.OpenSessionRequest{Name: choose(g, "a", "a/1", "a\x00", "b", "é")}
	if g.percent(80) {
		req.Ttl = durationpb.New(quantum * choose[time.Duration](g, 0, 2, 5, 5, 10, 10))
	}
	if g.percent(10) {
		req.Metadata = map[string]string{"pid": fmt.Sprint(len(g.log))}
	}
	*c = client{id: "unknown", user: choose(g, "", "alice", "bob")}
	if resp := g.send(c.user, req).GetOpenSession(); resp != nil {
		c.id = resp.SessionId
		c.user = g.log[len(g.log)-1].User // send may have changed the user
	}
	c.last = &pb.AcquireRequest{SessionId: c.id, Seq: 1, Lock: g.lock()}
}

func (g *liveGen) acquire(c *client) {
	if g.percent(g.p.sets) {
		g.acquireSet(c)
		return
	}
	g.sendAcquire(c, single(g.claim(g.lock())))
}

// claim returns random options for a lock.
func (g *liveGen) claim(lock string) *pb.Claim {
	claim := &pb.Claim{Lock: lock, NoWait: g.percent(8), Mode: choose(g, 0, pb.Mode_MODE_EXCLUSIVE)}
	if g.percent(g.p.shared) {
		claim.Mode = pb.Mode_MODE_SHARED
		claim.Limit = g.limit()
	} else if g.percent(g.p.minHold) {
		claim.MinHold = g.duration()
	}
	if g.percent(40) {
		claim.Ttl = g.duration()
	}
	if g.percent(15) {
		claim.MaxQueue = choose[uint32](g, 1, 2, 3)
	}
	if claim.Mode != pb.Mode_MODE_SHARED && g.percent(g.p.skips) {
		g.makeSkippable(claim)
	}
	return claim
}

func (g *liveGen) limit() uint32 {
	if g.p.limits != nil {
		return choose(g, g.p.limits...)
	}
	return choose[uint32](g, 0, 0, 0, 1, 2, 3, 4, 30, 100)
}

// sendAcquire sends req with a new seq.
func (g *liveGen) sendAcquire(c *client, req *pb.AcquireRequest) {
	c.seq += choose[uint64](g, 1, 1, 1, 3)
	req.SessionId = c.id
	req.Seq = c.seq
	c.last = req
	g.send(c.user, req)
}

// retry repeats the last acquire with identical, equivalent, different or no arguments.
func (g *liveGen) retry(c *client) {
	claims := claimsOf(proto.CloneOf(c.last))
	g.vary(choose(g, claims...))
	g.rng.Shuffle(len(claims), func(i, j int) { claims[i], claims[j] = claims[j], claims[i] })
	if len(claims) > 1 && g.percent(5) {
		claims = claims[1:]
	}

	req := &pb.AcquireRequest{Locks: claims}
	if len(claims) == 1 && g.percent(85) {
		req = single(claims[0])
	}
	seq := c.last.Seq
	if g.percent(10 + g.p.sets/2) {
		req = &pb.AcquireRequest{}
		seq += choose[uint64](g, 0, 0, 0, 0, 0, 0, 0, 1)
	}
	req.SessionId = c.id
	req.Seq = seq
	if g.percent(10) {
		req.PollTimeout = g.duration()
	}
	g.send(c.user, req)
}

// vary may change one argument of a claim.
func (g *liveGen) vary(claim *pb.Claim) {
	switch g.rng.IntN(24) {
	case 0:
		claim.Lock = g.lock()
	case 1:
		claim.NoWait = !claim.NoWait
		claim.Latest = 0
	case 2:
		claim.MaxQueue++
		claim.Latest = 0
	case 3:
		claim.Ttl = g.duration()
	case 4:
		if claim.Mode == pb.Mode_MODE_SHARED {
			claim.Limit++
		} else {
			claim.MinHold = g.duration()
		}
	case 5, 6:
		claim.Mode = pb.Mode_MODE_EXCLUSIVE
		claim.Limit = 0
	case 7, 8:
		claim.Ttl = durationpb.New(claim.Ttl.AsDuration())
	case 9:
		claim.Latest /= 2
	case 10:
		claim.Once = ""
	}
}

// cancel cancels the last acquire, an earlier one, or one that has not been sent yet.
func (g *liveGen) cancel(c *client) {
	seq := choose(g, c.seq, c.seq, c.seq, c.seq, c.seq/2, c.seq+1)
	g.send(c.user, &pb.CancelAcquireRequest{SessionId: c.id, Seq: max(1, seq)})
}

func (g *liveGen) release(c *client) {
	lock, token := g.lease(c)
	g.send(c.user, &pb.ReleaseRequest{
		SessionId:   c.id,
		Lock:        lock,
		Token:       token,
		SkipMinHold: g.percent(30),
		Expired:     token%4 == 0,
	})
	hasMinHold := slices.ContainsFunc(claimsOf(c.last), func(claim *pb.Claim) bool { return claim.MinHold != nil })
	if hasMinHold && g.percent(40) { // try to clear the minimum hold that may have started
		req := choose[proto.Message](g,
			&pb.CancelAcquireRequest{SessionId: c.id, Seq: c.seq},
			&pb.ReleaseRequest{SessionId: c.id, Lock: lock, Token: token, SkipMinHold: true},
			&pb.RevokeRequest{Lock: lock, Token: token, Force: g.percent(70)})
		g.send(c.user, req)
	}
}

func (g *liveGen) renew(c *client) {
	lock, token := g.lease(c)
	g.send(c.user, &pb.RenewRequest{SessionId: c.id, Lock: lock, Token: token, Ttl: g.duration()})
}

func (g *liveGen) keepAlive(c *client) {
	req := &pb.KeepAliveRequest{SessionId: c.id}
	if g.percent(20) {
		req.Ttl = g.duration()
	}
	g.send(c.user, req)
}

func (g *liveGen) close(c *client) {
	g.send(c.user, &pb.CloseSessionRequest{SessionId: c.id, Expired: c.seq%2 == 1})
}

func (g *liveGen) revoke(c *client) {
	if g.percent(30) {
		g.send("admin", &pb.RevokeSessionRequest{SessionId: c.id, Force: g.percent(40)})
		return
	}
	lock, token := g.lease(c)
	g.send("admin", &pb.RevokeRequest{Lock: lock, Token: token, Force: g.percent(40)})
}

func (g *liveGen) store(c *client) {
	lock, token := g.lease(c)
	key := choose(g, "k", "k", "k", "other")
	req := choose[proto.Message](g,
		&pb.WriteRequest{Lock: lock, Key: key, Token: token, Value: fmt.Sprint("v", len(g.log))},
		&pb.DeleteRequest{Lock: lock, Key: key, Token: token},
		&pb.ReadRequest{Lock: lock, Key: key})
	g.send(c.user, req)
}

func (g *liveGen) inspect(c *client) {
	pageSize := choose[uint32](g, 0, 1, 3, 5000)
	user := choose(g, c.user, "viewer")
	req := choose[proto.Message](g,
		&pb.GetLockRequest{Lock: g.lock()},
		&pb.GetSessionRequest{SessionId: c.id},
		&pb.GetWaitChainRequest{SessionId: choose(g, g.clients...).id},
		&pb.ListLocksRequest{
			Prefix:    choose(g, "", "L", "L1"),
			Contended: g.percent(30),
			Sized:     g.percent(2 * g.p.resizes),
			Stored:    g.percent(30),
			PageSize:  pageSize,
		},
		&pb.ListSessionsRequest{Prefix: choose(g, "", "a", "a/", "b"), PageSize: pageSize})
	g.send(user, req)
}

// duplicate delivers an earlier command again.
func (g *liveGen) duplicate(*client) {
	window := min(len(g.log), choose(g, 3, 20, 200))
	earlier := choose(g, g.log[len(g.log)-window:]...)
	g.append(proto.CloneOf(earlier))
}

// maintain logs one of the leader's own commands.
func (g *liveGen) maintain(*client) {
	cmd := &pb.Command{}
	switch g.rng.IntN(10) {
	case 0:
		cmd.Kind = &pb.Command_TokenFloor{TokenFloor: g.token(g.lock()) + g.rng.Int64N(3)}
	case 1, 2:
		seconds := 1_800_000_000 + g.rng.Int64N(1000)
		wall := timestamppb.New(time.Unix(seconds, 0))
		cmd.Kind = &pb.Command_Tick_{Tick: &pb.Command_Tick{WallTime: choose(g, wall, nil)}}
	default:
		locks := []string{g.lock(), "unknown", g.lock()}
		cmd.Kind = &pb.Command_DropLocks_{DropLocks: &pb.Command_DropLocks{Locks: locks}}
	}
	g.append(cmd)
}

// manyHolders makes every session share one lock.
func (g *liveGen) manyHolders() {
	for _, i := range g.rng.Perm(len(g.clients)) {
		g.sendAcquire(g.clients[i], &pb.AcquireRequest{
			Lock:  lockName(0),
			Mode:  pb.Mode_MODE_SHARED,
			Limit: choose[uint32](g, 0, 100, 100),
			Ttl:   choose(g, nil, g.duration()),
		})
	}
}

// largePool fills a semaphore with more holders than a wait chain lists. Most of them then wait for
// a session that is itself queued for the semaphore.
func (g *liveGen) largePool() {
	clients := g.rng.Perm(len(g.clients))
	g.sendAcquire(g.clients[clients[0]], &pb.AcquireRequest{Lock: lockName(1)})
	for _, i := range slices.Backward(clients) {
		g.sendAcquire(g.clients[i], &pb.AcquireRequest{Lock: lockName(0), Mode: pb.Mode_MODE_SHARED, Limit: 12})
	}
	for _, i := range clients[len(clients)-12:] {
		if g.percent(90) {
			g.sendAcquire(g.clients[i], &pb.AcquireRequest{Lock: lockName(1)})
		}
	}
	g.send("viewer", &pb.GetWaitChainRequest{SessionId: g.clients[clients[0]].id})
}

// manyLeases makes one session hold every lock.
func (g *liveGen) manyLeases() {
	c := choose(g, g.clients...)
	for _, i := range g.rng.Perm(g.p.locks) {
		g.sendAcquire(c, &pb.AcquireRequest{
			Lock:    lockName(i),
			Ttl:     choose(g, nil, g.duration()),
			MinHold: choose(g, nil, g.duration()),
		})
	}
}

// longCycle builds a cycle of about the length at which reports are truncated.
func (g *liveGen) longCycle() {
	ring := g.rng.Perm(len(g.clients) - g.rng.IntN(6))
	// Each session first acquires its own lock, and then requests that of the next session.
	for offset := range 2 {
		for _, i := range g.rng.Perm(len(ring)) {
			lock := lockName((i + offset) % len(ring))
			g.sendAcquire(g.clients[ring[i]], &pb.AcquireRequest{Lock: lock})
		}
	}
}

// manyVictims closes many cycles with one acquire. Many sessions share lock 0 and wait for lock 1,
// among bystanders that hold nothing, and then the holder of lock 1 requests lock 0. If lock 1 is
// shared, an abort can grant it to the waiters behind the victim.
func (g *liveGen) manyVictims() {
	shared := pb.Mode_MODE_SHARED
	exclusive := pb.Mode_MODE_EXCLUSIVE
	clients := g.clients[:choose(g, 8, 12, 16, 20, 24, len(g.clients))]
	requester := clients[choose(g, 0, 0, 1, len(clients)/2)]
	g.sendAcquire(requester, &pb.AcquireRequest{Lock: lockName(1), Mode: choose(g, shared, exclusive)})
	for _, i := range g.rng.Perm(len(clients)) {
		c := clients[i]
		if c == requester {
			continue
		}
		if g.percent(75) {
			g.sendAcquire(c, &pb.AcquireRequest{Lock: lockName(0), Mode: shared})
		}
		g.sendAcquire(c, &pb.AcquireRequest{Lock: lockName(1), Mode: choose(g, shared, exclusive, exclusive)})
	}
	g.sendAcquire(requester, &pb.AcquireRequest{Lock: lockName(0)})
}
