package randomlog

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors/internal/model/reference"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file generates random command logs for a live engine. Tests run each log through the engine
// and the reference model, and compare the responses.

// Most durations and clock steps are multiples of quantum, so that deadlines often coincide.
const quantum = 100 * time.Millisecond

// liveSteps is the number of random actions in a log, not counting the profile's setup.
const liveSteps = 200

// LiveProfile describes a kind of command log. Use one of [LiveProfiles].
type LiveProfile struct {
	// Name identifies the profile in failure messages.
	Name string

	sessions int
	locks    int
	acquires int      // weight of new acquires; all other actions weigh about 100 together
	advance  int      // percentage of actions that advance the clock
	shared   int      // percentage of acquires in shared mode
	minHold  int      // percentage of exclusive acquires with a minimum hold
	limits   []uint32 // of the shared acquires, if not the usual mix
	mutate   int      // percentage of requests with one field set to a boundary value
	skips    int      // percentage of exclusive acquires with the option latest or once
	sets     int      // percentage of acquires that name a set
	finishes int      // percentage of actions before which a holder releases
	resizes  int      // percentage of actions before which an admin resizes a lock
	delay    int      // percentage of requests that arrive late or never

	// setup builds a state that random actions are unlikely to reach.
	setup func(*liveGen)
}

// LiveProfiles lists the profiles for [Commands].
var LiveProfiles = []LiveProfile{
	{Name: "expiry", sessions: 5, locks: 2, acquires: 50, advance: 25, shared: 30, minHold: 30},
	{Name: "minimum holds", sessions: 3, locks: 2, acquires: 30, advance: 8, minHold: 90},
	{Name: "semaphores", sessions: 9, locks: 2, acquires: 60, advance: 5, shared: 95},
	{Name: "deadlocks", sessions: 12, locks: 5, acquires: 250, advance: 2, shared: 55, minHold: 10},
	{Name: "pools", sessions: 10, locks: 4, acquires: 400, advance: 1, shared: 80, limits: []uint32{2, 2, 3, 3, 4}},
	{Name: "large pool", sessions: 18, locks: 3, acquires: 60, advance: 1, shared: 50, limits: []uint32{11, 12, 13},
		setup: (*liveGen).largePool},
	{Name: "idle locks", sessions: 2, locks: 6, acquires: 20, advance: 30, shared: 20, minHold: 20, resizes: 4},
	{Name: "boundary values", sessions: 4, locks: 3, acquires: 50, advance: 8, shared: 40, minHold: 30, mutate: 35,
		resizes: 8},
	{Name: "many holders", sessions: 36, locks: 2, acquires: 40, advance: 2, shared: 90, setup: (*liveGen).manyHolders},
	{Name: "many leases", sessions: 3, locks: 36, acquires: 40, advance: 2, shared: 40, setup: (*liveGen).manyLeases},
	{Name: "long cycle", sessions: 20, locks: 20, acquires: 80, advance: 2, shared: 30, setup: (*liveGen).longCycle},
	{Name: "many victims", sessions: 70, locks: 3, acquires: 40, advance: 2, shared: 50, setup: (*liveGen).manyVictims},
	{Name: "skips", sessions: 9, locks: 1, acquires: 120, advance: 8, shared: 15, minHold: 25, skips: 90, delay: 15},
	{Name: "skips in pools", sessions: 14, locks: 3, acquires: 350, advance: 2, shared: 55, limits: []uint32{0, 2, 3, 4},
		skips: 85, delay: 5},
	{Name: "invalid skips", sessions: 4, locks: 2, acquires: 150, advance: 8, shared: 25, skips: 60, mutate: 50},
	{Name: "sets", sessions: 8, locks: 4, acquires: 90, advance: 12, shared: 35, minHold: 25, sets: 70, finishes: 15,
		setup: (*liveGen).setClosesCycle},
	{Name: "sets in pools", sessions: 14, locks: 4, acquires: 300, advance: 3, shared: 80,
		limits: []uint32{0, 2, 2, 3, 4}, sets: 50, finishes: 30},
	{Name: "skipping sets", sessions: 12, locks: 3, acquires: 150, advance: 5, shared: 15, minHold: 15,
		skips: 55, delay: 5, sets: 65, finishes: 25, setup: (*liveGen).setReachesVersion},
	{Name: "invalid sets", sessions: 4, locks: 4, acquires: 150, advance: 8, shared: 30, minHold: 20,
		skips: 30, mutate: 50, sets: 80},
	{Name: "restless sets", sessions: 10, locks: 4, acquires: 60, advance: 8, shared: 30, minHold: 10, sets: 50,
		finishes: 30, setup: (*liveGen).restlessSets},
	{Name: "set enters a pool", sessions: 9, locks: 4, acquires: 150, advance: 4, shared: 70, limits: []uint32{2, 3},
		sets: 50, finishes: 30, setup: (*liveGen).setEntersPool},
	{Name: "resized pools", sessions: 12, locks: 4, acquires: 300, advance: 2, shared: 80,
		limits: []uint32{0, 1, 2, 3, 4, math.MaxUint32}, sets: 15, finishes: 10, resizes: 25,
		setup: func(g *liveGen) { choose(g, g.abortSparesWaiter, g.abortSparesWaiter, g.raiseGivesTurn)() }},
	{Name: "resized sets", sessions: 7, locks: 4, acquires: 100, advance: 10, shared: 60, minHold: 20,
		limits: []uint32{0, 1, 2, 3}, skips: 15, sets: 70, finishes: 30, resizes: 25,
		setup: (*liveGen).resizeGivesTurn},
	{Name: "crowded pool", sessions: 16, locks: 4, acquires: 150, advance: 3, shared: 75,
		limits: []uint32{1, 2, 4, math.MaxUint32}, sets: 30, finishes: 10, resizes: 15, setup: (*liveGen).crowdedPool},
}

// Commands returns a log of a few hundred commands, including reads, with non-decreasing times. A
// request has at most one malformed field. The result depends only on seed and p.
func Commands(seed uint64, p LiveProfile) []*pb.Command {
	g := &liveGen{rng: rand.New(rand.NewPCG(seed, stream)), p: p, model: reference.NewLive()}
	for range p.sessions {
		c := &client{}
		g.clients = append(g.clients, c)
		g.open(c)
	}
	if p.setup != nil {
		p.setup(g)
	}

	for range liveSteps {
		g.step()
	}

	g.send("", &pb.ListLocksRequest{})
	g.send("", &pb.ListSessionsRequest{})
	// Let everything expire. The token counters then show how many grants happened in the meantime.
	// A session can last 24 h, and a minimum hold that starts just before its end another 24 h.
	g.now += 49 * time.Hour
	for i := range p.locks {
		g.send("", &pb.GetLockRequest{Lock: lockName(i)})
	}
	return g.log
}

// A liveGen builds one command log.
type liveGen struct {
	rng     *rand.Rand
	p       LiveProfile
	model   *reference.Live // the state after log
	log     []*pb.Command
	now     time.Duration
	clients []*client
	delayed []*pb.Command // sent, but not logged yet
}

// client is what the generator remembers about a session.
type client struct {
	id   string
	user string
	seq  uint64
	last *pb.AcquireRequest
}

// step advances the clock, possibly by zero, and runs one action.
func (g *liveGen) step() {
	if g.percent(g.p.advance) {
		next := g.model.NextDeadline()
		if next-g.now < time.Minute && g.percent(50) {
			g.now = next + choose[time.Duration](g, -1, 0, 0, 0, 0, 1)
		} else {
			g.now = g.now.Truncate(quantum) + quantum*choose[time.Duration](g, 1, 1, 1, 2, 8)
		}
	}

	c := choose(g, g.clients...)
	if g.session(c).GetWaitingFor() != "" {
		c = choose(g, g.clients...) // disturb waiters less often, so that queues grow
	}
	if g.session(c) == nil && g.percent(80) {
		g.open(c)
	}

	if len(g.delayed) > 0 && g.percent(g.p.delay) {
		i := g.rng.IntN(len(g.delayed))
		g.append(g.delayed[i])
		g.delayed = slices.Delete(g.delayed, i, i+1)
	}
	if g.percent(g.p.skips / 5) {
		g.useRecords(c)
	}
	if g.percent(g.p.finishes + g.p.skips/7) {
		g.finishJob()
	}
	if g.percent(g.p.resizes) {
		g.resize()
	}

	total := g.p.acquires
	for _, a := range actions {
		total += a.weight
	}
	n := g.rng.IntN(total)
	for _, a := range actions {
		n -= a.weight
		if n < 0 {
			a.run(g, c)
			return
		}
	}
	g.acquire(c)
}

// send logs a request. It occasionally changes the user or a field first. If it delays the
// request, it returns nil.
func (g *liveGen) send(user string, op proto.Message) *pb.Response {
	if g.percent(g.p.mutate) {
		op = g.mutate(op)
	}
	if g.p.setup == nil && g.percent(2) {
		user = "mallory"
	}
	cmd := Command(0, user, op)
	if g.percent(g.p.delay) {
		g.delayed = append(g.delayed, cmd)
		return nil
	}
	return g.append(cmd)
}

// append stamps cmd as a leader would and logs it.
func (g *liveGen) append(cmd *pb.Command) *pb.Response {
	cmd.Time = int64(g.now)
	if cmd.GetRequest().GetOpenSession() != nil {
		// The random prefix makes the order of IDs independent of the order of ages.
		cmd.NewSessionId = fmt.Sprintf("s%d-%d", g.rng.IntN(10), len(g.log))
	}
	g.log = append(g.log, cmd)
	return g.model.Apply(cmd)
}

// Command wraps op, such as a *pb.AcquireRequest, in a command at the given engine time in
// nanoseconds. It panics if pb.Request has no field of that type.
func Command(at int64, user string, op proto.Message) *pb.Command {
	req := &pb.Request{}
	fields := req.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if field := fields.Get(i); field.Message() == op.ProtoReflect().Descriptor() {
			req.ProtoReflect().Set(field, protoreflect.ValueOfMessage(op.ProtoReflect()))
			return &pb.Command{Time: at, User: user, Kind: &pb.Command_Request{Request: req}}
		}
	}
	panic(fmt.Sprintf("randomlog: %T is not a request", op))
}

// session returns the current state of c's session, or nil if it has ended.
func (g *liveGen) session(c *client) *pb.Session {
	resp := g.model.Apply(Command(int64(g.now), "", &pb.GetSessionRequest{SessionId: c.id}))
	return resp.GetGetSession().GetSession()
}

// token returns the lock's last token or one close to it.
func (g *liveGen) token(lock string) int64 {
	resp := g.model.Apply(Command(int64(g.now), "", &pb.GetLockRequest{Lock: lock}))
	last := resp.GetGetLock().GetLock().GetLastToken()
	offset := choose[int64](g, -2, -1, 0, 0, 0, 0, 0, 1)
	return max(1, last+offset)
}

// lease usually returns a lease that c holds or held recently.
func (g *liveGen) lease(c *client) (lock string, token int64) {
	if leases := g.session(c).GetLeases(); len(leases) > 0 && g.percent(80) {
		l := choose(g, leases...)
		return l.Lock, l.Token
	}
	lock = choose(g, g.requestedLock(c), g.lock())
	return lock, g.token(lock)
}

func lockName(i int) string { return fmt.Sprint("L", i) }

func (g *liveGen) lock() string       { return lockName(g.rng.IntN(g.p.locks)) }
func (g *liveGen) percent(n int) bool { return g.rng.IntN(100) < n }

func (g *liveGen) duration() *durationpb.Duration {
	return durationpb.New(quantum * choose[time.Duration](g, 1, 1, 2, 3, 5, 10))
}

func choose[T any](g *liveGen, options ...T) T { return options[g.rng.IntN(len(options))] }
