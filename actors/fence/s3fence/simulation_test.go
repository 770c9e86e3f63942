package s3fence

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"

	"github.com/leasekeeper/lkactor/actors/fence"
)

var (
	schedules = flag.Uint64("schedules", 500, "number of schedules in TestP5_Simulation")
	firstSeed = flag.Uint64("seed", 0, "seed of the first schedule in TestP5_Simulation")
)

const maxPublications = 4 // in one schedule

// TestP5_Simulation runs publishers and readers against a store that lets racing conditional writes
// succeed, applies requests late and loses responses. Publishers share tokens, die at any request,
// and prune all that they may. For a long run, pass -schedules 100000.
func TestP5_Simulation(t *testing.T) {
	var sources []*fence.Source
	for i := range maxPublications {
		sources = append(sources, namedSource(t, strconv.Itoa(i)))
	}
	var successes, lostUpdates int
	for seed := *firstSeed; seed < *firstSeed+*schedules; seed++ {
		cryptotest.SetGlobalRandom(t, seed) // nonces break ties
		synctest.Test(t, func(t *testing.T) {
			s := &simulation{
				t: t, random: rand.New(rand.NewPCG(seed, 0)), store: fakeStore{},
				paused: make(chan struct{}), deleted: map[string]int{},
			}
			s.run(sources)
			if s.violation != "" {
				t.Fatalf("-seed %d: %s\n%s", seed, s.violation, strings.Join(s.trace, "\n"))
			}
			successes += s.successes
			lostUpdates += s.lostUpdates
		})
	}
	t.Logf("%d publications succeeded, and %d switches broke their condition", successes, lostUpdates)
	if *schedules >= 100 && (successes == 0 || lostUpdates == 0) {
		t.Error("the schedules are too tame or too hostile to test anything")
	}
}

// A simulation is one schedule. Only one goroutine runs at a time: the event loop, or the process
// that it has resumed.
type simulation struct {
	t      *testing.T
	random *rand.Rand
	store  fakeStore
	paused chan struct{} // signals that the running process awaits a response or has ended

	events []event // ordered by due time
	now    int
	step   int // counts events, and orders the observations

	atomic    bool // conditional writes are atomic, and the observer may read only the manifest
	faultOdds int  // one in this many requests fails
	attempts  []*attempt
	deleted   map[string]int // the step at which each version's file was first deleted
	observer  *Publisher     // its requests take no time

	successes, lostUpdates int
	trace                  []string
	violation              string
}

type event struct {
	due int
	run func()
}

// An attempt is one call of Publish. Its index in simulation.attempts is the name of its file.
type attempt struct {
	token        fence.Token
	began, ended int // steps; 0 until then
	err          error
}

func (s *simulation) run(sources []*fence.Source) {
	s.atomic = s.random.IntN(8) == 0
	s.observer = transport(func(r request) *http.Response {
		if s.atomic && r.key != manifestKey {
			return respondError(http.StatusForbidden, "AccessDenied")
		}
		return s.store.serve(r)
	}).publisher(s.t)
	s.faultOdds = 10 << s.random.IntN(5)
	tokens := 1 + s.random.Int64N(3)
	for range 2 + s.random.IntN(maxPublications-1) {
		s.attempts = append(s.attempts, &attempt{token: fence.Token(1 + s.random.Int64N(tokens))})
	}
	spread := 20 << s.random.IntN(5)
	for i, a := range s.attempts {
		s.start(fmt.Sprint("publisher ", i), s.random.IntN(spread), func(ctx context.Context, p *Publisher) {
			a.began = s.step
			_, a.err = p.Publish(ctx, "s", a.token, sources[i])
			a.ended = s.step
			if ctx.Err() != nil {
				a.err = fence.ErrOutcomeUnknown // a dead publisher reports nothing
			}
			s.trace = append(s.trace, fmt.Sprintf("publisher %d with token %d returns %v", i, a.token, a.err))
			if a.err == nil {
				s.successes++
			}
			s.resolve(s.t.Context(), s.observer)
			// A publisher that has failed may prune too.
			if ctx.Err() == nil && s.random.IntN(3) > 0 {
				_ = p.Prune(ctx, "s", a.token, fence.Retention{Keep: 1})
			}
		})
	}
	s.start("reader", s.random.IntN(spread+100), s.resolve)

	for len(s.events) > 0 {
		next := s.events[0]
		s.events = s.events[1:]
		s.now = next.due
		s.step++
		next.run()
	}
	s.resolve(s.t.Context(), s.observer)
}

func (s *simulation) after(delay int, run func()) {
	due := s.now + delay
	i, _ := slices.BinarySearchFunc(s.events, due+1, func(e event, due int) int { return e.due - due })
	s.events = slices.Insert(s.events, i, event{due, run})
}

// delay returns a short delay or, one time in odds, one that can outlast whole publications.
func (s *simulation) delay(odds int) int {
	if s.random.IntN(odds) == 0 {
		return s.random.IntN(20 << s.random.IntN(6))
	}
	return s.random.IntN(3)
}

// start runs a process after a delay. The process dies by having its context canceled.
func (s *simulation) start(name string, delay int, process func(context.Context, *Publisher)) {
	ctx, kill := context.WithCancel(s.t.Context())
	responses := make(chan *http.Response)
	resume := func(response *http.Response) {
		responses <- response
		<-s.paused
	}
	p := transport(func(r request) *http.Response {
		if ctx.Err() != nil {
			return nil
		}
		s.send(name, r, kill, resume)
		s.paused <- struct{}{}
		return <-responses
	}).publisher(s.t)
	go func() {
		defer kill()
		<-responses
		process(ctx, p)
		s.paused <- struct{}{}
	}()
	s.after(delay, func() { resume(nil) })
}

// send schedules the steps of a request. It arranges for exactly one call of resume.
func (s *simulation) send(name string, r request, kill func(), resume func(*http.Response)) {
	stallOdds := 30
	faultOdds := s.faultOdds
	if r.isSwitch() {
		stallOdds = 3
		faultOdds = 4
	}
	reply := func(response *http.Response) { s.after(s.delay(30), func() { resume(response) }) }
	if s.random.IntN(faultOdds) == 0 {
		if s.random.IntN(3) == 0 {
			kill()
		}
		reply(nil)
		if s.random.IntN(4) == 0 {
			return // the request is lost too
		}
		reply = func(*http.Response) {}
	}

	s.after(s.delay(stallOdds), func() {
		if rejection := s.store.check(r); rejection != nil {
			reply(rejection)
			return
		}
		s.after(s.delay(stallOdds), func() {
			s.trace = append(s.trace, name+": "+r.method+" "+r.key+r.query.Get("prefix")+" "+strings.TrimSpace(r.body))
			reply(s.apply(r))
		})
	})
}

// apply applies r, and checks what a reader sees if r may have changed that.
func (s *simulation) apply(r request) *http.Response {
	if rejection := s.store.check(r); rejection != nil && r.isSwitch() {
		if s.atomic {
			return rejection
		}
		s.lostUpdates++
	}
	deletesFiles := r.query.Has("delete")
	if deletesFiles {
		for key := range s.store {
			if s.deleted[key] == 0 && strings.Contains(r.body, key) {
				s.deleted[key] = s.step
			}
		}
	}
	response := s.store.apply(r)
	if r.isSwitch() || deletesFiles || r.method != http.MethodGet && strings.HasPrefix(r.key, receiptsDir) {
		s.resolve(s.t.Context(), s.observer)
	}
	return response
}

// resolve checks the result of Resolve against all that had happened when it began.
func (s *simulation) resolve(ctx context.Context, p *Publisher) {
	began := s.step
	before := func(step int) bool { return 0 < step && step <= began }
	current, err := p.Resolve(ctx)
	violate := func(reason string) {
		if s.violation == "" {
			s.violation = fmt.Sprintf("Resolve returned %s: %q, %v", reason, current.Location, err)
			s.trace = append(s.trace, "VIOLATION")
		}
	}

	got := &attempt{}
	switch {
	case err == nil:
		i, _ := strconv.Atoi(path.Base(current.Location))
		got = s.attempts[i]
		key := strings.TrimPrefix(current.Location, fakeDest+"/")
		if before(s.deleted[key]) || s.deleted[key] == 0 && s.store[key] == "" {
			violate("a deleted version")
		}
		if before(got.ended) && got.err != nil && !errors.Is(got.err, fence.ErrOutcomeUnknown) {
			violate("a rejected publication")
		}
	case errors.Is(err, fence.ErrNotPublished):
	case p == s.observer:
		violate("an error")
	default:
		return
	}
	for _, a := range s.attempts {
		if a.err != nil || !before(a.ended) {
			continue
		}
		if got.token < a.token {
			violate("a lower token")
		}
		if got.token == a.token && 0 < got.ended && got.ended < a.began {
			violate("an earlier publication of the same token")
		}
	}
}
