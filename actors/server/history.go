package server

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// readHistory serves ReadHistory from the journal's history files. The search filters by the roles
// that the user has at its start, so the stream ends with an error if those change.
func (s *Server) readHistory(ctx context.Context, req *pb.ReadHistoryRequest, send sendFunc) error {
	x := exchangeOf(ctx)
	if err := checkHistoryRequest(req, x.User); err != nil {
		return err
	}
	if s.member == nil {
		return errNoJournal()
	}
	end, rejection := x.startHistoryCall()
	if rejection != nil {
		return rejection
	}
	defer end()

	user := x.User
	err := s.member.ReadHistory(ctx, req, user, nil, func(page *pb.ReadHistoryResponse) error {
		if err := x.extendAs(user); err != nil {
			return err
		}
		shortenLocks(page, req.Lock, maxEventLocksBytes)
		return send(page, false)
	})
	return journalError(err)
}

// extendAs is like extend, but fails unless the caller still has the roles of user.
func (x *exchange) extendAs(user *access.User) *pb.Error {
	if err := x.extend(); err != nil {
		return err
	}
	if x.User.Name != user.Name || !maps.Equal(x.User.Roles, user.Roles) {
		return pb.Errorf(pb.Reason_REASON_PERMISSION_DENIED, "the user's roles have changed; repeat the call")
	}
	return nil
}

// maxEventLocksBytes keeps a response below the 64 MiB that a client accepts.
const maxEventLocksBytes = 48 << 20

// shortenLocks cuts off each list of locks that exceeds limit bytes, and adds a warning. A single
// event would otherwise fail the whole search. It keeps the lock that the search is about.
func shortenLocks(page *pb.ReadHistoryResponse, keep string, limit int) {
	const overhead = 3 // of a name in a message
	for _, e := range page.Events {
		count := len(e.Locks)
		size := 0
		e.Locks = slices.DeleteFunc(e.Locks, func(lock string) bool {
			size += len(lock) + overhead
			return size > limit && lock != keep
		})
		if len(e.Locks) < count {
			page.Warnings = append(page.Warnings, fmt.Sprintf("an event of command %d lists only %d of its %d locks; "+
				"read the history directory to see all of them", e.Command, len(e.Locks), count))
		}
	}
}

func checkHistoryRequest(req *pb.ReadHistoryRequest, user *access.User) *pb.Error {
	switch {
	case req.From != nil && !req.From.IsValid():
		return request.Invalid("from", "must be a valid time")
	case req.To != nil && !req.To.IsValid():
		return request.Invalid("to", "must be a valid time")
	case req.Lock != "":
		return access.Require(user, access.RoleViewer, req.Lock)
	}
	return access.RequireAny(user, access.RoleViewer)
}
