package randomlog

import (
	"encoding/json"
	"math/rand/v2"
	"strconv"
	"strings"

	"github.com/leasekeeper/lkactor/actors/internal/model/reference"
)

const (
	// guidedPercent is how often an action consults the model instead of choosing blindly.
	guidedPercent = 80
	// maxCandidates is the number of clients that find examines.
	maxCandidates = 20
	// maxRecentWrites is the number of writes that later actions can refer to.
	maxRecentWrites = 6
	// maxSkip is the furthest that tick skips ahead, in seconds. It exceeds every profile's ttl.
	maxSkip = 10_000
)

// A plainGen builds one random plain log. It runs each operation through the reference model, so
// that it can aim the next one at a client that holds or awaits a lock.
type plainGen struct {
	rng   *rand.Rand
	p     Profile
	model *reference.Service // the state after ops
	ops   [][]byte
	size  int // the final length of ops
	now   int64

	clients []string
	locks   []string
	keys    []string

	freeAt       map[string]int64    // by lock: when all current and queued leases will have expired
	acquires     map[string]int64    // by lock: accepted acquires, an estimate of its last token
	plans        map[string][]string // by client: the locks that its transaction still needs
	recentWrites []lockKey
	mutateNext   bool // apply mutate to the next operation
}

type lockKey struct{ lock, key string }

func newPlainGen(rng *rand.Rand, p Profile, size int) *plainGen {
	g := &plainGen{
		rng:      rng,
		p:        p,
		size:     size,
		model:    reference.New(),
		freeAt:   map[string]int64{},
		acquires: map[string]int64{},
		plans:    map[string][]string{},
	}
	unusual := g.percent(p.unusual)
	g.clients = g.names("c", g.between(p.clients), unusual)
	g.locks = g.names("L", g.between(p.locks), unusual)
	g.keys = g.names("k", 3, unusual)
	if g.percent(20) {
		g.now = int64(rng.IntN(2000)) - 1000
	}
	return g
}

// names returns n names such as "c0" and "c1". If unusual is set, it uses unusualNames first.
func (g *plainGen) names(prefix string, n int64, unusual bool) []string {
	var names []string
	if unusual {
		for _, i := range g.rng.Perm(len(unusualNames)) {
			names = append(names, unusualNames[i])
		}
	}
	for i := int64(len(names)); i < n; i++ {
		names = append(names, prefix+strconv.FormatInt(i, 10))
	}
	return names[:n]
}

func (g *plainGen) full() bool { return len(g.ops) >= g.size }

// step runs one of the profile's actions, chosen by weight.
func (g *plainGen) step() {
	total := 0
	for _, a := range g.p.actions {
		total += a.weight
	}
	n := g.rng.IntN(total)
	for _, a := range g.p.actions {
		n -= a.weight
		if n < 0 {
			a.run(g)
			return
		}
	}
}

// raw is JSON text that encode passes through unchanged.
type raw string

// encode returns a string, an integer or a raw value as JSON.
func encode(value any) string {
	if r, ok := value.(raw); ok {
		return string(r)
	}
	text, _ := json.Marshal(value) // cannot fail for these types
	return string(text)
}

// encodeAll returns each value as JSON.
func encodeAll(values ...any) (elements []string) {
	for _, value := range values {
		elements = append(elements, encode(value))
	}
	return elements
}

func jsonArray(elements []string) string { return "[" + strings.Join(elements, ",") + "]" }

// emit logs an operation at the current time and returns its result. It does nothing if the log is
// full.
func (g *plainGen) emit(name string, args ...any) string {
	if g.full() {
		return ""
	}
	elements := append(encodeAll(name, g.now), encodeAll(args...)...)
	if g.mutateNext {
		g.mutateNext = false
		return g.append(g.mutate(elements))
	}
	return g.append(jsonArray(elements))
}

// append logs the text of an operation and returns its result.
func (g *plainGen) append(op string) string {
	g.ops = append(g.ops, []byte(op))
	return g.model.Do([]byte(op))
}

// tick advances the clock by one of the profile's steps, or to the expiry of a lease or just before
// it.
func (g *plainGen) tick() {
	if g.percent(g.p.atExpiry) {
		if _, s := g.find(isHolding); len(s.expiries) > 0 {
			// After a repeat, the model's clock may be far ahead of g.now.
			end := pick(g, s.expiries) - pick(g, []int64{0, 0, 0, 1})
			if end < g.now+maxSkip {
				g.now = max(g.now, end)
				return
			}
		}
	}
	g.now += g.p.steps[g.rng.IntN(len(g.p.steps))]
}

// A clientState is the parsed result of a status operation.
type clientState struct {
	holds    []string // lock names
	expiries []int64  // parallel to holds
	waiting  string   // a lock name, or empty
}

// state queries the model for the current state of a client.
func (g *plainGen) state(client string) clientState {
	query := jsonArray(encodeAll("status", g.now, client))
	var status struct {
		Holds   [][]json.RawMessage // each is [lock, mode, token, expiry]
		Waiting string
	}
	result := g.model.Do([]byte(query))
	if err := json.Unmarshal([]byte(result), &status); err != nil {
		panic(err) // a valid status always returns an object
	}
	s := clientState{waiting: status.Waiting}
	for _, hold := range status.Holds {
		var lock string
		var expiry int64
		if err := json.Unmarshal(hold[0], &lock); err != nil {
			panic("randomlog: unexpected status result")
		}
		if err := json.Unmarshal(hold[3], &expiry); err != nil {
			panic("randomlog: unexpected status result")
		}
		s.holds = append(s.holds, lock)
		s.expiries = append(s.expiries, expiry)
	}
	return s
}

// find returns a random client, usually one that matches.
func (g *plainGen) find(match func(clientState) bool) (client string, s clientState) {
	if g.percent(guidedPercent) {
		order := g.rng.Perm(len(g.clients))
		for _, i := range order[:min(maxCandidates, len(order))] {
			if s := g.state(g.clients[i]); match(s) {
				return g.clients[i], s
			}
		}
	}
	client = g.client()
	return client, g.state(client)
}

func isWaiting(s clientState) bool { return s.waiting != "" }
func isIdle(s clientState) bool    { return s.waiting == "" }
func isHolding(s clientState) bool { return len(s.holds) > 0 }

func (g *plainGen) client() string { return pick(g, g.clients) }
func (g *plainGen) lock() string   { return pick(g, g.locks) }
func (g *plainGen) key() string    { return pick(g, g.keys) }

func (g *plainGen) percent(n int) bool { return g.rng.IntN(100) < n }

// between returns a random number in s.
func (g *plainGen) between(s span) int64 { return s.lo + g.rng.Int64N(s.hi-s.lo+1) }

// ttl returns a random ttl in the profile's range.
func (g *plainGen) ttl() int64 { return g.between(g.p.ttl) }

func pick[T any](g *plainGen, list []T) T { return list[g.rng.IntN(len(list))] }
