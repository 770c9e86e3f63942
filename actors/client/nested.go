package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// A job that waits for a lock which its own caller holds waits forever. The service sees two
// sessions and no deadlock, so the client has to notice.
//
// A session encloses a call if the call is part of the work under that session's leases. The client
// knows such sessions from the call's context, or from the environment if a parent process holds
// them. When a lock is busy, it checks whether one of them is the holder.

const (
	// maxParents limits the enclosing sessions that a new session names in its metadata.
	maxParents = 8
	// maxMetadataEntries is the service's limit.
	maxMetadataEntries = 32
)

// enclosingKey is the context key of the sessions under whose leases the caller works.
type enclosingKey struct{}

func sessionsIn(ctx context.Context) []*Session {
	sessions, _ := ctx.Value(enclosingKey{}).([]*Session)
	return sessions
}

func withEnclosingSession(ctx context.Context, s *Session) context.Context {
	sessions := sessionsIn(ctx)
	if slices.Contains(sessions, s) {
		return ctx
	}
	// Other contexts share the slice, so Clip makes append copy it.
	sessions = append(slices.Clip(sessions), s)
	return context.WithValue(ctx, enclosingKey{}, sessions)
}

// enclosingSessions returns the IDs of the sessions that wait for the caller, with the innermost
// last. Of the sessions in this process, it returns only those for which include is true.
func (c *Client) enclosingSessions(ctx context.Context, include func(*Session) bool) []string {
	ids := slices.Clip(c.parents)
	for _, other := range sessionsIn(ctx) {
		if include(other) {
			ids = append(ids, other.id)
		}
	}
	return ids
}

// possibleBlockers returns the enclosing sessions that may hold a lock of a. The leases of those in
// this process are known, which spares a graph's tasks two requests each.
func (s *Session) possibleBlockers(ctx context.Context, a *acquisition) []string {
	return s.client.enclosingSessions(ctx, func(other *Session) bool {
		holds := func(c Claim) bool { return other.heldMode(c.lock) != pb.Mode_MODE_UNSPECIFIED }
		return other != s && slices.ContainsFunc(a.claims, holds)
	})
}

// withParents returns metadata with the innermost of the given sessions as [pb.MetadataParents], as
// far as the service's limits leave room for them. It modifies neither argument.
func withParents(metadata map[string]string, ids []string) map[string]string {
	if len(ids) == 0 || len(metadata) >= maxMetadataEntries {
		return metadata
	}
	room := request.MaxMetadataBytes - len(pb.MetadataParents)
	for key, value := range metadata {
		room -= len(key) + len(value)
	}
	// The environment can contain anything.
	ids = slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return !pb.IsSessionID(id) })
	for ids = ids[max(0, len(ids)-maxParents):]; len(ids) > 0; ids = ids[1:] {
		if parents := strings.Join(ids, " "); len(parents) <= room {
			extended := make(map[string]string, len(metadata)+1)
			maps.Copy(extended, metadata)
			extended[pb.MetadataParents] = parents
			return extended
		}
	}
	return metadata
}

// enclosingMode returns the mode in which a session of ctx holds lock, or zero if none does.
func enclosingMode(ctx context.Context, lock string) pb.Mode {
	for _, s := range sessionsIn(ctx) {
		if mode := s.heldMode(lock); mode != pb.Mode_MODE_UNSPECIFIED {
			return mode
		}
	}
	return pb.Mode_MODE_UNSPECIFIED
}

// canJoin reports whether c can be granted beside a lease with the given mode.
func (c Claim) canJoin(held pb.Mode) bool {
	return c.isShared() && c.limit != 1 && held == pb.Mode_MODE_SHARED
}

// checkNotNested returns an error that matches ErrAlreadyHeld if a would wait for one of the
// enclosing sessions, given a response that did not grant it. With an error, it returns the response
// that describes the lock in question.
func (c *Client) checkNotNested(
	ctx context.Context, enclosing []string, a *acquisition, resp *pb.AcquireResponse,
) (*pb.AcquireResponse, error) {
	lock := a.lockOf(resp)
	if lock == a.queuedAt {
		return resp, nil // one check for each queue is enough
	}
	for _, id := range enclosing {
		holds, err := c.holds(ctx, id, lock, resp)
		if err != nil {
			return resp, err
		}
		if holds {
			return resp, c.nestedError(id, a.claim(lock), resp)
		}
		if !a.isSet() || a.queuedAt != "" {
			continue
		}
		// A request for several locks could wait in this queue for hours before it reaches the one
		// that an enclosing session holds, which it can never have.
		conflict, err := c.findConflict(ctx, id, a)
		if err != nil {
			return resp, err
		}
		if conflict != nil {
			return conflict, c.nestedError(id, a.claim(conflict.Lock), conflict)
		}
	}
	return resp, nil
}

// findConflict returns the refusal that a lease of the given session would cause for a claim of a,
// or nil if there is no such lease.
func (c *Client) findConflict(ctx context.Context, id string, a *acquisition) (*pb.AcquireResponse, error) {
	session, err := c.getEnclosing(ctx, id)
	for _, l := range session.GetLeases() {
		claim := a.claim(l.Lock)
		if claim.lock != "" && !claim.canJoin(l.Mode) {
			return &pb.AcquireResponse{
				Status:      pb.AcquireStatus_ACQUIRE_STATUS_LOCKED,
				Lock:        l.Lock,
				Holders:     []*pb.Holder{{Session: session.Info, Lease: l}},
				HolderCount: 1,
			}, nil
		}
	}
	return nil, err
}

// nestedError returns the error for a claim whose lock an enclosing session holds. resp describes
// that lock.
func (c *Client) nestedError(id string, claim Claim, resp *pb.AcquireResponse) error {
	holder := "an enclosing call"
	upgrade := "make that call acquire the lock exclusively"
	if slices.Contains(c.parents, id) {
		holder = "a parent 'lkactor run' or 'lkactor acquire'"
		upgrade = fmt.Sprintf("give the parent --lock %q", claim.lock)
	}
	var held pb.Mode
	if len(resp.Holders) > 0 {
		held = resp.Holders[0].GetLease().GetMode() // all holders have the same mode
	}
	return alreadyHeld(holder, upgrade, held, claim)
}

// alreadyHeld returns the error for a request that would wait for its own caller, the holder.
// upgrade says how to get an exclusive lease if the holder has a shared one.
func alreadyHeld(holder, upgrade string, held pb.Mode, wanted Claim) error {
	if held == pb.Mode_MODE_SHARED && !wanted.isShared() {
		return fmt.Errorf("%w by %s, and a shared lease cannot be upgraded: %s", ErrAlreadyHeld, holder, upgrade)
	}
	if held == pb.Mode_MODE_SHARED && wanted.limit > 0 {
		return fmt.Errorf("%w by %s, and waiting for a second slot could deadlock: "+
			"release the first slot, or give the nested work a pool of its own", ErrAlreadyHeld, holder)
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
	session, err := c.getEnclosing(ctx, id)
	isLock := func(l *pb.Lease) bool { return l.Lock == lock }
	return slices.ContainsFunc(session.GetLeases(), isLock), err
}

// getEnclosing returns the session with the given ID. It returns nil and no error if the session
// has ended, or belongs to another cluster or user.
func (c *Client) getEnclosing(ctx context.Context, id string) (*pb.Session, error) {
	req := &pb.GetSessionRequest{SessionId: id}
	resp, err := c.do(ctx, "get session", id, &pb.Request{Op: &pb.Request_GetSession{GetSession: req}})
	if errors.Is(err, ErrSessionNotFound) || errors.Is(err, ErrPermissionDenied) {
		return nil, nil
	}
	return resp.GetGetSession().GetSession(), err
}

// leaseParent returns the parent of the context of a lease or group that is acquired with ctx. It
// has only the enclosing sessions of ctx, and this one.
func (s *Session) leaseParent(ctx context.Context) context.Context {
	sessions := sessionsIn(ctx)
	if sessions == nil {
		return s.base
	}
	parent := context.WithValue(context.Background(), enclosingKey{}, sessions)
	return withEnclosingSession(parent, s)
}
