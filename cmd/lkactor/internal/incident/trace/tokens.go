package trace

import "github.com/leasekeeper/lkactor/lockactor/lease"

// A tokenState is what a tracer remembers about a recent lease.
type tokenState struct {
	owner *lease.ClientInfo

	// These are set only for a plain log, once the lease has ended.
	ended                  lease.Instant
	released, lost, shared bool
}

// A tokenTable maps tokens to their states. Consecutive tokens are in a slice, because a map takes
// several times the memory. Only a search of a history, which leaves grants out, has any others. The
// zero value is empty.
type tokenTable struct {
	first  lease.Token // the token of run[0]
	run    []tokenState
	others map[lease.Token]tokenState
}

func (t *tokenTable) inRun(token lease.Token) bool {
	return uint64(token-t.first) < uint64(len(t.run))
}

func (t *tokenTable) get(token lease.Token) tokenState {
	if t.inRun(token) {
		return t.run[token-t.first]
	}
	return t.others[token]
}

func (t *tokenTable) set(token lease.Token, s tokenState) {
	if len(t.run) == 0 {
		t.first = token
	}
	switch {
	case t.inRun(token):
		t.run[token-t.first] = s
	case token == t.first+lease.Token(len(t.run)):
		delete(t.others, token)
		t.run = append(t.run, s)
	case t.others == nil:
		t.others = map[lease.Token]tokenState{token: s}
	default:
		t.others[token] = s
	}
}

func (t *tokenTable) delete(token lease.Token) {
	delete(t.others, token)
	if !t.inRun(token) {
		return
	}
	t.run[token-t.first] = tokenState{}
	if token == t.first {
		t.first++
		t.run = t.run[1:]
	}
}
