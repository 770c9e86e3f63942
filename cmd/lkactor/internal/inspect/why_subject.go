package inspect

import (
	"context"
	"errors"
	"slices"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file reads what "lkactor why NAME" needs from the service, and prints nothing.

// A subject is what the user asked about. A name can match both a lock and sessions.
type subject struct {
	lock     *pb.Lock // nil if no such lock is in use
	sessions []*pb.Session
}

func (s subject) isEmpty() bool { return s.lock == nil && len(s.sessions) == 0 }

// findSubject returns the lock and the sessions of the given name, or else the sessions of such a
// run of a graph. If the user may not see the lock, that is an error only if no session matches.
func findSubject(ctx context.Context, c *client.Client, name string, onlySession, onlyLock bool) (subject, error) {
	var s subject
	var denied error
	if onlyLock || !onlySession {
		lock, err := admin.New(c).GetLock(ctx, name)
		switch {
		case errors.Is(err, client.ErrPermissionDenied):
			denied = err
		case err != nil:
			return subject{}, err
		case len(lock.Holders) > 0 || lock.MinHold != nil || lock.Size != nil:
			s.lock = lock
		}
	}
	if onlySession || !onlyLock {
		sessions, err := cli.FindSessions(ctx, c, name, s.lock == nil)
		if err == nil && len(sessions) == 0 && s.lock == nil {
			sessions, err = cli.FindGraphRun(ctx, c, name)
		}
		if err != nil {
			return subject{}, err
		}
		s.sessions = sessions
	}
	if s.isEmpty() {
		return s, denied
	}
	return s, nil
}

func isWaiting(s *pb.Session) bool { return s.WaitingFor != "" }

// A waitGraph reads the wait-for graph from the service. It asks for each chain only once, so that
// the root blocker and the text see the same state.
type waitGraph struct {
	client *client.Client
	chains map[string]*pb.GetWaitChainResponse // by session ID; nil for a session that is gone
}

// chainOf returns the wait chain of a session, or nil if the session is gone.
func (g *waitGraph) chainOf(ctx context.Context, sessionID string) (*pb.GetWaitChainResponse, error) {
	if chain, ok := g.chains[sessionID]; ok {
		return chain, nil
	}
	chain, err := admin.New(g.client).GetWaitChain(ctx, sessionID)
	if err != nil && !cli.IsGone(err) {
		return nil, err
	}
	g.chains[sessionID] = chain
	return chain, nil
}

// rootBlocker returns the first root blocker that the service names for the subject's lock, or else
// for its sessions. It returns nil if nothing that the user may see blocks the subject.
func (g *waitGraph) rootBlocker(ctx context.Context, s subject) (*blocker, error) {
	if id := frontOf(s.lock); id != "" {
		chain, err := g.chainOf(ctx, id)
		if err != nil {
			return nil, err
		}
		for _, root := range chain.GetRoots() {
			if !root.OtherQueue { // that pause holds up one job, and not this lock
				return blockerOf(root), nil
			}
		}
	}

	// Any holder may have a nested job that waits, but thousands of jobs can share a name.
	holdersLeft := maxChainLines / 2
	for _, session := range waitingFirst(s.sessions) {
		if !isWaiting(session) {
			holdersLeft--
		}
		if holdersLeft < 0 {
			break
		}
		chain, err := g.chainOf(ctx, session.Info.Id)
		if err != nil {
			return nil, err
		}
		if roots := chain.GetRoots(); len(roots) > 0 {
			return blockerOf(roots[0]), nil
		}
	}
	return nil, nil
}

// frontOf returns the ID of the first waiter of lock, or else of its oldest holder. It returns ""
// if lock has neither, or is nil.
func frontOf(lock *pb.Lock) string {
	switch {
	case len(lock.GetWaiters()) > 0:
		return lock.Waiters[0].Session.Id
	case len(lock.GetHolders()) > 0:
		return lock.Holders[0].Session.Id
	}
	return ""
}

// waitingFirst returns a copy of sessions in which those that are waiting come first.
func waitingFirst(sessions []*pb.Session) []*pb.Session {
	waiting := slices.DeleteFunc(slices.Clone(sessions), func(s *pb.Session) bool { return !isWaiting(s) })
	return append(waiting, slices.DeleteFunc(slices.Clone(sessions), isWaiting)...)
}
