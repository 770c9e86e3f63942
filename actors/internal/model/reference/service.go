package reference

import (
	"encoding/json"
	"errors"
)

// Service models a plain engine (E1). It is not safe for concurrent use.
type Service struct {
	now     int64
	started bool // whether any operation has set now yet (O4)

	leases []lease   // of all locks, in grant order
	queue  []request // of all locks, in arrival order

	counters   map[string]int64 // by lock: the last token issued (Q2)
	ages       map[string]int64 // by client: its registration number (C2)
	registered int64            // the last registration number assigned

	accepted map[string]int64   // by lock: the highest token accepted (F1)
	stored   map[lockKey]string // the last accepted values (F2)
}

// New returns an empty Service.
func New() *Service {
	return &Service{
		counters: map[string]int64{},
		ages:     map[string]int64{},
		accepted: map[string]int64{},
		stored:   map[lockKey]string{},
	}
}

// Replay runs a log, given as a JSON array, on a new Service and returns each result as compact
// JSON. It fails only if log is not a JSON array.
func Replay(log []byte) (results []string, err error) {
	ops, ok := elements(log)
	if !ok {
		return nil, errors.New("reference: the log is not a JSON array")
	}
	s := New()
	for _, op := range ops {
		results = append(results, s.Do(op))
	}
	return results, nil
}

// Do runs one JSON-encoded operation and returns its result as compact JSON. Malformed JSON is
// reported as invalid arguments (O1).
func (s *Service) Do(op []byte) string {
	list, ok := elements(op)
	if !ok {
		return invalidArguments
	}
	return s.run(list)
}

// Error results (O).
const (
	invalidArguments = `"error: invalid arguments"`
	unknownOperation = `"error: unknown operation"`
	invalidTTL       = `"error: invalid ttl"`
	clientBusy       = `"error: client busy"`
	notHolder        = `"error: not holder"`
	staleToken       = `"error: stale token"`
)

// An operation validates its arguments, runs and returns its result (O5 to O8).
type operation func(args []json.RawMessage) string

// operation returns the named operation, or nil if there is none.
func (s *Service) operation(name string) operation {
	switch name {
	case "acquire":
		return s.acquire
	case "renew":
		return s.renew
	case "release":
		return s.release
	case "inspect":
		return s.inspect
	case "status":
		return s.status
	case "write":
		return s.write
	case "read":
		return s.read
	case "repeat":
		return s.repeat
	}
	return nil
}

// run applies the checks common to all operations (O1 to O4) and dispatches op.
func (s *Service) run(op []json.RawMessage) string {
	if len(op) < 2 {
		return invalidArguments // O1
	}
	name, isString := text(op[0])
	operation := s.operation(name)
	if !isString || operation == nil {
		return unknownOperation // O2
	}
	ts, ok := limited(op[1])
	if !ok {
		return invalidArguments // O3
	}
	s.advance(ts)            // O4
	return operation(op[2:]) // O5 to O8
}
