// Package level puts one interface on the three ways to run a plain log: a hand-written baseline,
// the inline state machine and the actors.
package level

import (
	"log/slog"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/bench/internal/plain"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer"
)

// A Level is one way to run operations.
type Level struct {
	Name string
	Open func() Service // starts a fresh service
}

// A Service runs plain operations. It is not safe for concurrent use, and panics on failure.
type Service interface {
	// Do runs one operation and returns its result.
	Do(op *lease.Operation) lease.Result
	// Run runs ops and stores their results in results, which must have the same length.
	Run(ops []lease.Operation, results []lease.Result)
	Close()
}

var (
	// Inline runs the state machine on the caller's goroutine.
	Inline = Level{"inline", func() Service { return inline{sequencer.NewMachine()} }}
	// Actors runs it in a sequencer actor, with a child actor for each lock and client.
	Actors = Level{"actors", spawn}
)

// All returns the levels, starting with the baseline.
func All() []Level {
	return []Level{{"plain", func() Service { return baseline{plain.New()} }}, Inline, Actors}
}

// NewSystem returns an actor system that logs nothing.
func NewSystem() *actor.ActorSystem {
	discard := func(*actor.ActorSystem) *slog.Logger { return slog.New(slog.DiscardHandler) }
	return actor.NewActorSystem(actor.WithLoggerFactory(discard))
}

type baseline struct{ *plain.Service }

func (baseline) Close() {}

type inline struct{ machine *sequencer.Machine }

func (s inline) Do(op *lease.Operation) (result lease.Result) {
	s.machine.Do(op, &result)
	return result
}

func (s inline) Run(ops []lease.Operation, results []lease.Result) {
	for i := range ops {
		s.machine.Do(&ops[i], &results[i])
	}
}

func (inline) Close() {}

type spawned struct {
	system *actor.ActorSystem
	handle *sequencer.Handle
}

func spawn() Service {
	system := NewSystem()
	handle, err := sequencer.Spawn(system, sequencer.Config{Replay: sequencer.NewMachine()})
	must(err)
	return spawned{system, handle}
}

func (s spawned) Do(op *lease.Operation) (result lease.Result) {
	must(s.handle.Run(func(m *sequencer.Machine) { m.Do(op, &result) }))
	return result
}

// batchSize is the number of operations in one message to the sequencer.
const batchSize = 4_096

func (s spawned) Run(ops []lease.Operation, results []lease.Result) {
	for first := 0; first < len(ops); first += batchSize {
		end := min(first+batchSize, len(ops))
		must(s.handle.Run(func(m *sequencer.Machine) { inline{m}.Run(ops[first:end], results[first:end]) }))
	}
}

func (s spawned) Close() {
	s.handle.Stop()
	<-s.handle.Done()
	s.system.Shutdown()
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
