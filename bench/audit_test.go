package bench_test

import (
	"fmt"
	"runtime"
	"sync/atomic"

	"github.com/leasekeeper/lkactor/actors/fence"
)

// minOpsPerSession is the length of the shortest run that must show contention. Package testing
// begins each benchmark with a single op, which cannot.
const minOpsPerSession = 10

// An audit checks that a load uses its locks as its setup says. It is safe for concurrent use.
type audit struct {
	setup setup
	locks []auditedLock
}

type auditedLock struct {
	name string

	// These describe the latest grant.
	token   atomic.Int64
	session atomic.Int64

	// These count since the last check.
	grants   atomic.Int64
	handoffs atomic.Int64 // grants to a session other than the previous holder
}

func newAudit(s setup) *audit {
	a := &audit{setup: s, locks: make([]auditedLock, s.locks)}
	for i := range a.locks {
		a.locks[i].name = fmt.Sprint("lock-", i)
	}
	return a
}

func (a *audit) lockOf(session int) *auditedLock { return &a.locks[session%len(a.locks)] }

func (a *audit) lockName(session int) string { return a.lockOf(session).name }

// hold is the work that a session does under its lock. It records the grant, and returns an error
// unless token is the lock's next token (Q2).
func (a *audit) hold(session int, token fence.Token) error {
	lock := a.lockOf(session)
	previousToken := lock.token.Swap(int64(token))
	previousSession := lock.session.Swap(int64(session))
	lock.grants.Add(1)
	if previousSession != int64(session) {
		lock.handoffs.Add(1)
	}
	if a.setup.contended() {
		// Let the other sessions queue. Go's scheduler could otherwise run this one for many cycles
		// in a row.
		runtime.Gosched()
	}
	if int64(token) != previousToken+1 {
		return fmt.Errorf("%s: got token %d after token %d", lock.name, token, previousToken)
	}
	return nil
}

// check returns an error unless there were n grants since the last check. If sessions share locks,
// most of those grants must have passed a lock to another session.
func (a *audit) check(n int) error {
	var grants, handoffs int64
	for i := range a.locks {
		grants += a.locks[i].grants.Swap(0)
		handoffs += a.locks[i].handoffs.Swap(0)
	}
	if grants != int64(n) {
		return fmt.Errorf("got %d grants, want %d", grants, n)
	}
	wantContention := a.setup.contended() && n >= minOpsPerSession*a.setup.sessions
	if wantContention && handoffs < grants/2 {
		return fmt.Errorf("only %d of %d grants passed a lock to another session", handoffs, grants)
	}
	return nil
}
