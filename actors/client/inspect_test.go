package client_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestListsFilterAndStop(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		holder := open(t, c, "holder")
		for _, lock := range []string{"x/1", "x/2", "y"} {
			acquire(t, holder, lock)
		}
		enqueue(t, open(t, c, "a"), "x/2")
		enqueue(t, open(t, c, "b"), "y")
		var names []string
		for lock, err := range admin.New(c).ContendedLocks(t.Context(), "x/") {
			check(t, err)
			names = append(names, lock.Name)
		}
		wantEqual(t, "contended locks", fmt.Sprint(names), "[x/2]")

		locks := admin.New(spy.client).Locks(t.Context(), "")
		for range 2 { // each iteration starts over
			for lock := range locks {
				wantEqual(t, "first lock", lock.Name, "x/1")
				break
			}
		}
		spy.next("list_locks", refuse(pb.Reason_REASON_PERMISSION_DENIED))
		var errs []error
		for _, err := range locks {
			errs = append(errs, err)
		}
		wantEqual(t, "results", len(errs), 1)
		wantError(t, errors.Join(errs...), client.ErrPermissionDenied)
	})
}

// watchGrants returns the locks of the grants that a watch yields within a minute.
func watchGrants(t *testing.T, c *client.Client, filter *admin.WatchRequest) string {
	var locks []string
	for event := range admin.New(c).Watch(timeout(t, time.Minute), filter) {
		if event.GetType() == admin.EventGranted {
			locks = append(locks, event.Lock)
		}
	}
	return fmt.Sprint(locks)
}

func TestErrorQuotesNoEmptySubject(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		spy.next("get_lock", refuse(pb.Reason_REASON_PERMISSION_DENIED))
		_, err := admin.New(spy.client).GetLock(t.Context(), "")
		wantMessage(t, err, `^get lock: .*`)
	})
}

func TestDoRejectsAnEmptyRequest(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		for _, req := range []*client.Request{nil, {}} {
			_, err := c.Do(t.Context(), req)
			wantError(t, err, client.ErrInvalidArgument)
		}
	})
}

func TestWatchFilters(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		a := open(t, c, "a")
		acquire(t, a, "x/before")
		revision, err := admin.New(c).Revision(t.Context())
		check(t, err)
		acquire(t, a, "y/a")
		acquire(t, open(t, c, "b"), "x/b")
		for want, filter := range map[string]*admin.WatchRequest{
			"[]":        nil,
			"[y/a x/b]": {AfterRevision: new(revision)},
			"[x/b]":     {AfterRevision: new(revision), Prefix: "x/"},
			"[y/a]":     {AfterRevision: new(revision), SessionId: a.ID()},
		} {
			for range 2 { // a watch does not modify its filter
				wantEqual(t, "grants", watchGrants(t, c, filter), want)
			}
		}
	})
}

func TestWatchMissesNothingIfAResponseIsLost(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		s := open(t, c, "a")
		time.AfterFunc(time.Second, func() { acquire(t, s, "L") })
		spy.next("list_events", transportOf(spy.engine).RoundTrip, spy.loseResponse)
		wantEqual(t, "grants", watchGrants(t, spy.client, nil), "[L]")
		// The first poll is not parked. The others are parked for 10 s, and retried 2 s later.
		spy.wantSent(t, "list_events", "[0s 0s 12s 12s 22s 32s 42s 52s]")
	})
}

func TestWatchEndsIfItsRevisionIsOutOfRange(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		spy.next("list_events", refuse(admin.ReasonRevisionOutOfRange))
		var reasons []client.Reason
		for _, err := range admin.New(spy.client).Watch(timeout(t, time.Minute), nil) {
			detail, _ := errors.AsType[*client.Error](err)
			reasons = append(reasons, detail.GetReason())
		}
		wantEqual(t, "reasons", fmt.Sprint(reasons), "[REASON_REVISION_OUT_OF_RANGE]")
	})
}

func TestRevokeReturnsTheLeasesThatRemain(t *testing.T) {
	for force, remaining := range map[bool]int{false: 1, true: 0} {
		inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
			l := acquire(t, open(t, c, "a"), "A")
			state, err := admin.New(c).Revoke(t.Context(), "A", l.Token(), force)
			check(t, err)
			wantEqual(t, "Revoke returned the lease", state != nil, !force)

			s := open(t, c, "b")
			acquire(t, s, "B")
			leases, err := admin.New(c).RevokeSession(t.Context(), s.ID(), force)
			check(t, err)
			wantEqual(t, "leases", len(leases), remaining)
			_, err = admin.New(c).GetSession(t.Context(), s.ID())
			wantEqual(t, "the session has ended", errors.Is(err, client.ErrSessionNotFound), force)
		})
	}
}
