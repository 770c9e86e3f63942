package machine

// These are exported for the tests that use package machinetest, which imports this one.
const (
	KeptIdleLocks = keptIdleLocks
	MinDrop       = minDrop
)

// LargeSize is the size of the state in tests that count work. The integration tag raises it.
var LargeSize = 2000

// A Recorder is an inline host that records the requests to its actors.
type Recorder struct {
	inline inlineHost
	// OnRequest is called before an actor handles a request.
	OnRequest func(request any)
	// Running is the number of actors that have been spawned and not stopped.
	Running int
}

// Record moves the actors of m to a new Recorder.
func Record(m *Machine) *Recorder {
	r := &Recorder{OnRequest: func(any) {}}
	m.MoveTo(r)
	return r
}

func (r *Recorder) SpawnLock() Actor   { return r.wrap(r.inline.SpawnLock()) }
func (r *Recorder) SpawnClient() Actor { return r.wrap(r.inline.SpawnClient()) }
func (r *Recorder) SpawnGraph() Actor  { return r.wrap(r.inline.SpawnGraph()) }

func (r *Recorder) wrap(a Actor) Actor {
	r.Running++
	return &recordedActor{recorder: r, actor: a}
}

type recordedActor struct {
	recorder *Recorder
	actor    Actor // nil once it has stopped, so that any later request panics
}

func (a *recordedActor) Ask(request any) (any, error) {
	a.recorder.OnRequest(request)
	return a.actor.Ask(request)
}

func (a *recordedActor) Stop() {
	a.actor.Stop()
	a.actor = nil
	a.recorder.Running--
}
