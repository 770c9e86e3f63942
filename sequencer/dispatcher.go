package sequencer

import "math"

// A dispatcher runs the sequencer on a dedicated goroutine. Proto.Actor's default dispatcher starts
// a new goroutine for each burst of messages, which is slower and invisible in a goroutine profile.
type dispatcher struct {
	work    chan func() // a mailbox schedules at most one function at a time
	stopped bool
}

func newDispatcher() *dispatcher {
	d := &dispatcher{work: make(chan func(), 1)}
	go func() {
		for !d.stopped {
			f := <-d.work
			f()
		}
	}()
	return d
}

func (d *dispatcher) Schedule(f func()) { d.work <- f }
func (d *dispatcher) Throughput() int   { return math.MaxInt }

// stop ends the goroutine after the current message. Only the actor itself may call it.
func (d *dispatcher) stop() { d.stopped = true }
