//go:build linux

package main

import (
	"fmt"
	"math"
	"time"

	"github.com/anishathalye/porcupine"
)

// model is the specification against which the clients' operations are checked for linearizability:
// one exclusive lock with one stored value. Clients don't learn every outcome, so the history is
// recorded in a way that accepts every correct execution:
//
//   - A grant spans the whole acquire, including retries. An acquire that failed is left out. It
//     may have used a token, so tokens must increase but can skip.
//   - A lease ends, by release or expiry, after its job last found it valid. Unless a release was
//     acknowledged, that operation never returns.
//   - A write with an unknown outcome never returns either. The checker can apply it at any later
//     time, or after everything else, which is the same as not at all.
//   - Failed reads are left out, and so are writes that the service says had no effect. Values are
//     unique, so reading such a write is a violation.
var model = porcupine.Model{
	Init:              func() any { return state{} },
	Step:              func(s, op, _ any) (bool, any) { return op.(operation).step(s.(state)) },
	DescribeOperation: func(op, _ any) string { return fmt.Sprintf("%+v", op) },
	DescribeState:     func(s any) string { return fmt.Sprintf("%+v", s) },
}

// forever is the return time of an operation whose outcome is unknown.
const forever = time.Duration(math.MaxInt64)

type state struct {
	token    int64 // the highest token known to have been issued
	held     bool  // by a job in the history
	orphaned bool  // possibly held because of an acquire that failed
	accepted int64 // the highest token that the store has accepted
	value    string
}

type opKind string

const (
	opGrant        opKind = "grant"
	opEnd          opKind = "release or expiry"
	opInspect      opKind = "GetLock"
	opRead         opKind = "read"
	opWrite        opKind = "write"
	opStaleWrite   opKind = "write, stale token"
	opUnknownWrite opKind = "write, outcome unknown"
)

// An operation is a request together with its outcome.
type operation struct {
	kind  opKind
	token int64
	value string // for reads and writes
	held  bool   // for opInspect
}

// step reports whether op can happen in state s, and returns the next state.
func (op operation) step(s state) (ok bool, next state) {
	switch op.kind {
	case opGrant:
		ok = !s.held && op.token > s.token
		s.token = op.token
		s.held = true
		s.orphaned = false
	case opEnd:
		ok = s.held && op.token == s.token
		s.held = false
	case opInspect:
		if s.held {
			return op.held && op.token == s.token, s
		}
		isNewGrant := op.token > s.token
		// A lease that has ended cannot be held again, but an orphaned one may still be held.
		isKnownGrant := op.token == s.token && (!op.held || s.orphaned)
		ok = isNewGrant || isKnownGrant
		s.token = op.token
		s.orphaned = op.held
	case opRead:
		ok = op.value == s.value
	case opStaleWrite:
		ok = op.token < s.accepted
	case opWrite, opUnknownWrite:
		if op.token < s.accepted {
			return op.kind == opUnknownWrite, s
		}
		ok = true
		s.accepted = op.token
		s.value = op.value
	}
	return ok, s
}

// prune removes redundant writes with an unknown outcome, because each of them could double the
// cost of the search. If no read returned the value of such a write, its only visible effect is
// that the store rejects lower tokens. The earliest write with the same token already has that
// effect. The operations must be sorted by call time.
func prune(operations []porcupine.Operation) (kept []porcupine.Operation) {
	read := make(map[string]bool)
	fencing := make(map[int64]bool)
	for _, o := range operations {
		if op := o.Input.(operation); op.kind == opRead {
			read[op.value] = true
		}
	}
	for _, o := range operations {
		if op := o.Input.(operation); op.kind == opUnknownWrite && !read[op.value] {
			if fencing[op.token] {
				continue
			}
			fencing[op.token] = true
		}
		kept = append(kept, o)
	}
	return kept
}
