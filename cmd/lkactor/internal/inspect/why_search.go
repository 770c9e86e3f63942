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

// This file finds the root blocker for "lkactor why NAME", and prints nothing. The text also shows
// waits that do not hold NAME up, such as those of the other holders of its shared locks, so the
// root blocker must not depend on the text.

// A subject is what the user asked about. A name can match both a lock and sessions.
type subject struct {
	lock     *pb.Lock // nil if no such lock is in use
	sessions []*pb.Session
}

func (s subject) isEmpty() bool { return s.lock == nil && len(s.sessions) == 0 }

// findSubject returns the lock and the sessions of the given name. If the user may not see such a
// lock, that is an error only if no session matches either.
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
// the search and the text see the same state.
type waitGraph struct {
	client *client.Client
	chains map[string]*pb.GetWaitChainResponse // by session ID; nil for a session that is gone
}

// A wait is a session's queued request, with the chain in which to look up the lock's holders.
type wait struct {
	waiter *pb.Waiter
	lock   *pb.Lock
	chain  *pb.GetWaitChainResponse // nil if lock is not from a chain
}

// waitOf returns what a session is waiting for, or nil. If chain is not nil, it must list the
// session as a holder that is not circular.
func (g *waitGraph) waitOf(ctx context.Context, sessionID string, chain *pb.GetWaitChainResponse) (*wait, error) {
	if chain == nil || slices.Contains(chain.ContinuesAt, sessionID) {
		if _, ok := g.chains[sessionID]; !ok {
			fetched, err := admin.New(g.client).GetWaitChain(ctx, sessionID)
			if err != nil && !cli.IsGone(err) {
				return nil, err
			}
			g.chains[sessionID] = fetched
		}
		chain = g.chains[sessionID]
	}
	for _, link := range chain.GetLinks() {
		if link.Waiter.Session.Id == sessionID {
			return &wait{waiter: link.Waiter, lock: link.Lock, chain: chain}, nil
		}
	}
	return nil, nil
}

// rootBlocker returns the root blocker of the subject's lock, or else of its first session that has
// one. It returns nil if nothing that the user may see blocks the subject.
func (g *waitGraph) rootBlocker(ctx context.Context, s subject) (*blocker, error) {
	seen := make(map[string]bool)
	root, err := g.lockBlocker(ctx, s.lock, seen)
	if err != nil {
		return nil, err
	}
	for _, session := range s.sessions {
		if root == nil && isWaiting(session) {
			root, err = g.sessionBlocker(ctx, session.Info.Id, seen)
			if err != nil {
				return nil, err
			}
		}
	}
	first := slices.IndexFunc(s.sessions, isWaiting)
	if first < 0 || root.isPause() {
		return root, nil
	}

	// A job that needs a paused pool may be queued for another lock, but stopping that lock's holder
	// would not start the job.
	session, err := admin.New(g.client).GetSession(ctx, s.sessions[first].Info.Id)
	if err != nil && !cli.IsGone(err) {
		return nil, err
	}
	if pools := pausedRequests(session); len(pools) > 0 {
		return pauseOf(pools[0]), nil
	}
	return root, nil
}

// lockBlocker returns the root blocker of the first waiter of lock, which may be nil. A lock
// without a queue is blocked only if its oldest holder is waiting.
func (g *waitGraph) lockBlocker(ctx context.Context, lock *pb.Lock, seen map[string]bool) (*blocker, error) {
	switch {
	case len(lock.GetWaiters()) > 0:
		return g.follow(ctx, &wait{waiter: lock.Waiters[0], lock: lock}, seen)
	case len(lock.GetHolders()) > 0:
		return g.sessionBlocker(ctx, lock.Holders[0].Session.Id, seen)
	}
	return nil, nil
}

func (g *waitGraph) sessionBlocker(ctx context.Context, sessionID string, seen map[string]bool) (*blocker, error) {
	w, err := g.waitOf(ctx, sessionID, nil)
	if w == nil {
		return nil, err
	}
	return g.follow(ctx, w, seen)
}

// follow returns the root blocker of w, or nil. At each lock it follows the oldest holder, which is
// the most likely to be stuck. It tries the next holder only if that path ends at a lock that is
// hidden from the user or is already in seen.
func (g *waitGraph) follow(ctx context.Context, w *wait, seen map[string]bool) (*blocker, error) {
	lock := w.lock
	switch {
	case waitsForPause(lock, w.waiter):
		return pauseOf(lock.Name), nil
	case lock.MinHold != nil:
		return &blocker{lock: lock.Name, size: lock.Size, minHold: lock.MinHold}, nil
	case seen[lock.Name]:
		return nil, nil
	}
	seen[lock.Name] = true
	for _, h := range lock.Holders {
		if h.Circular {
			continue // it waits for this same queue, which only the other holders can move
		}
		next, err := g.waitOf(ctx, h.Session.Id, w.chain)
		if err != nil {
			return nil, err
		}
		if next == nil {
			root := &blocker{lock: lock.Name, size: lock.Size, holder: h}
			root.noteLowerSize(lock, w.waiter)
			return root, nil
		}
		if root, err := g.follow(ctx, next, seen); root != nil || err != nil {
			return root, err
		}
	}
	return nil, nil
}
