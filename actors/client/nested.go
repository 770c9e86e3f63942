package client

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A job that waits for a lock which its own caller holds waits forever. The service sees two
// sessions and no deadlock, so the client has to notice.

// enclosingKey is the context key of the IDs of the sessions under whose leases the caller works.
type enclosingKey struct{}

func withEnclosingSession(ctx context.Context, id string) context.Context {
	ids, _ := ctx.Value(enclosingKey{}).([]string)
	if slices.Contains(ids, id) {
		return ctx
	}
	// Other contexts share ids, so Clip makes append copy it.
	ids = append(slices.Clip(ids), id)
	return context.WithValue(ctx, enclosingKey{}, ids)
}

// isNested reports whether ctx belongs to work under a lease.
func isNested(ctx context.Context) bool { return ctx.Value(enclosingKey{}) != nil }

// enclosingSessions returns the IDs of the other sessions that wait for the caller.
func (s *Session) enclosingSessions(ctx context.Context) []string {
	ids := slices.Clip(s.client.parents)
	inContext, _ := ctx.Value(enclosingKey{}).([]string)
	for _, id := range inContext {
		if id != s.id {
			ids = append(ids, id)
		}
	}
	return ids
}

// checkNotNested returns an error that matches ErrAlreadyHeld if one of the enclosing sessions
// holds the lock, given a response that did not grant it.
func (c *Client) checkNotNested(
	ctx context.Context, enclosing []string, req *pb.AcquireRequest, resp *pb.AcquireResponse,
) error {
	for _, id := range enclosing {
		holds, err := c.holds(ctx, id, req.Lock, resp)
		if err != nil {
			return err
		}
		if !holds {
			continue
		}
		holder := "an enclosing call"
		upgrade := "make that call acquire the lock exclusively"
		if slices.Contains(c.parents, id) {
			holder = "a parent 'lkactor run' or 'lkactor acquire'"
			upgrade = fmt.Sprintf("give the parent --lock %q", req.Lock)
		}
		var held pb.Mode
		if len(resp.Holders) > 0 {
			held = resp.Holders[0].GetLease().GetMode() // all holders have the same mode
		}
		return alreadyHeld(holder, upgrade, held, req.Mode)
	}
	return nil
}

// alreadyHeld returns the error for a request that would wait for its own caller, the holder.
// upgrade says how to get an exclusive lease if the holder has a shared one.
func alreadyHeld(holder, upgrade string, held, wanted pb.Mode) error {
	if held == pb.Mode_MODE_SHARED && wanted != pb.Mode_MODE_SHARED {
		return fmt.Errorf("%w by %s, and a shared lease cannot be upgraded: %s", ErrAlreadyHeld, holder, upgrade)
	}
	return fmt.Errorf("%w by %s, and locks are not reentrant", ErrAlreadyHeld, holder)
}

// holds reports whether a session holds the lock that resp describes.
func (c *Client) holds(ctx context.Context, id, lock string, resp *pb.AcquireResponse) (bool, error) {
	isSession := func(h *pb.Holder) bool { return h.Session.GetId() == id }
	listed := slices.ContainsFunc(resp.Holders, isSession)
	listsAll := len(resp.Holders) == int(resp.HolderCount)
	if listed || listsAll {
		return listed, nil
	}
	session, err := c.GetSession(ctx, id)
	// The session may have ended, or belong to another cluster or user.
	if errors.Is(err, ErrSessionNotFound) || errors.Is(err, ErrPermissionDenied) {
		return false, nil
	}
	isLock := func(l *pb.Lease) bool { return l.Lock == lock }
	return slices.ContainsFunc(session.GetLeases(), isLock), err
}

// leaseParent returns the parent of the context of a lease or group that is acquired with ctx. It
// has only the enclosing sessions of ctx, and this one.
func (s *Session) leaseParent(ctx context.Context) context.Context {
	ids, ok := ctx.Value(enclosingKey{}).([]string)
	if !ok {
		return s.base
	}
	parent := context.WithValue(context.Background(), enclosingKey{}, ids)
	return withEnclosingSession(parent, s.id)
}
