package story

import (
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer"
)

// A Story runs a plain log and reports its events. It is not safe for concurrent use.
type Story struct {
	tracer
	repeat *lease.Operation // the repeat that is running, if any
	op     *lease.Operation // the current operation or run
	form   *lease.Form      // why it is malformed, if it is
}

// New returns a Story that calls emit for each event, in order. emit must not call [Story.Do].
func New(emit func(*Event)) *Story {
	s := &Story{tracer: tracer{machine: sequencer.NewMachine(), emit: emit, state: newState()}}
	s.machine.Observe(sequencer.Observer{Begin: s.begin, Event: s.observe, End: s.end})
	return s
}

// Do runs the next operation, emits its events and returns its result.
func (s *Story) Do(op *lease.Operation) lease.Result { return s.DoForm(op, nil) }

// DoForm is like [Story.Do], with a description of why op is malformed. form may be nil.
func (s *Story) DoForm(op *lease.Operation, form *lease.Form) (result lease.Result) {
	s.place, s.form = Place{Operation: s.place.Operation + 1}, form
	s.machine.Do(op, &result)
	return result
}

// State returns the state after the events emitted so far.
func (s *Story) State() *State { return s.state }

func (s *Story) begin(now lease.Instant, op *lease.Operation) {
	if s.repeat != nil {
		s.place.Run++
	}
	if op.Kind == lease.Repeat {
		s.repeat = op
	}
	s.op, s.doing, s.now = op, op.Kind, now
}

// resultKinds maps the outcomes that cause no event in the machine.
var resultKinds = map[lease.Outcome]Kind{
	lease.Failed:    Failed,
	lease.Written:   Wrote,
	lease.Inspected: Inspected,
	lease.Reported:  Reported,
	lease.Value:     Read,
	lease.Null:      Read,
	lease.Repeated:  Repeated,
}

func (s *Story) end(r *lease.Result) {
	if r.Outcome == lease.Repeated {
		s.op, s.doing, s.place.Run = s.repeat, lease.Repeat, 0
	}
	if s.op == s.repeat {
		s.repeat = nil
	}
	kind, ok := resultKinds[r.Outcome]
	if !ok {
		return
	}
	e := s.event(kind, s.now)
	e.Lock, e.Client, e.Key, e.Value, e.Token = s.op.Lock, s.op.Client, s.op.Key, s.op.Value, s.op.Token
	switch kind {
	case Failed:
		s.failed(e, r.Code)
	case Wrote:
		s.wrote(e)
	case Read:
		e.Value = r.Value
	default:
		e.Result = new(*r)
	}
	s.emit(e)
}

// failed adds the state that explains a failure.
func (s *Story) failed(e *Event, code lease.Code) {
	e.Code = code
	switch {
	case s.form != nil && s.doing == lease.Refused:
		e.Form, e.Client, e.Lock = s.form, s.form.Client, s.form.Lock
	case code == lease.StaleToken:
		s.rejectedWrite(e)
	case code == lease.NotHolder:
		e.Claim, e.Cause = s.state.Claim(e.Lock, e.Client), s.state.Last(e.Lock, e.Client)
	case code == lease.ClientBusy:
		if e.Claim = s.state.Claim(e.Lock, e.Client); e.Claim == nil {
			e.Claim = s.state.Waiting(e.Client)
		}
	}
}
