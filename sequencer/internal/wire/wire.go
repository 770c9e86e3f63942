// Package wire converts the values of the state machines to protobuf messages, and collects those
// messages in pages. A converted message shares no memory with its source.
package wire

import (
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// Session converts the ClientInfo of a session. It returns nil if info is nil.
func Session(info *lease.ClientInfo) *pb.SessionInfo {
	if info == nil {
		return nil
	}
	return &pb.SessionInfo{
		Id:       info.ID,
		Name:     info.Name,
		User:     info.User,
		Metadata: maps.Clone(info.Metadata),
		Age:      int64(info.Age),
	}
}

// BriefSession is like [Session], but keeps no metadata except the host.
func BriefSession(info *lease.ClientInfo) *pb.SessionInfo {
	if info == nil {
		return nil
	}
	s := &pb.SessionInfo{Id: info.ID, Name: info.Name, User: info.User, Age: int64(info.Age)}
	if host, ok := info.Metadata[pb.MetadataHost]; ok {
		s.Metadata = map[string]string{pb.MetadataHost: host}
	}
	return s
}

// Successor converts the successor of a replaced request. It returns nil if s is nil.
func Successor(s *lease.Successor) *pb.Successor {
	if s == nil {
		return nil
	}
	return &pb.Successor{Latest: s.Latest, Session: BriefSession(s.Client)}
}

// SessionSize estimates the bytes that the name and metadata of a session take, in memory or in a
// response.
func SessionSize(info *lease.ClientInfo) int {
	const entryOverhead = 48
	size := len(info.Name)
	for key, value := range info.Metadata {
		size += len(key) + len(value) + entryOverhead
	}
	return size
}

// Mode converts a mode.
func Mode(mode lease.Mode) pb.Mode {
	if mode == lease.Shared {
		return pb.Mode_MODE_SHARED
	}
	return pb.Mode_MODE_EXCLUSIVE
}

// Slot returns the semaphore slot of e, or nil if it has none. A queued request has none (N11).
func Slot(e *lease.Entry) *uint32 {
	if e.Limit == 0 || !e.Granted() {
		return nil
	}
	return new(e.Slot)
}

// Size returns the number of slots in s, or nil if no size is stored.
func Size(s *lease.Size) *uint32 {
	if s == nil {
		return nil
	}
	return new(s.Slots)
}

// Cycle converts the cycle of a deadlock.
func Cycle(cycle []lease.Wait) []*pb.WaitEdge {
	var out []*pb.WaitEdge
	for _, w := range cycle {
		out = append(out, &pb.WaitEdge{
			Waiter:       Session(w.Waiter),
			Lock:         w.Lock,
			Blocker:      Session(w.Blocker),
			Token:        int64(w.Token),
			StuckHolders: w.StuckHolders,
		})
	}
	return out
}

// Redact hides the parts of an event that concern locks that the user may not see. Only deadlocks
// and the outcomes of jobs have such parts.
func Redact(e *pb.Event, user *access.User) {
	isHidden := func(lock string) bool { return !user.Has(access.RoleViewer, lock) }
	e.Locks = slices.DeleteFunc(e.Locks, isHidden)
	if e.Type == pb.EventType_EVENT_TYPE_DEADLOCK && isHidden(e.Lock) {
		e.Lock = access.Redacted
	}
	RedactCycle(e.Cycle, user)
	if e.ClosedBy == nil || !isHidden(e.ClosedBy.Lock) {
		return
	}
	hidden := &pb.Event{Type: e.ClosedBy.Type, Lock: access.Redacted}
	if e.ClosedBy.Session != nil {
		hidden.Session = &pb.SessionInfo{Name: access.Redacted}
	}
	e.ClosedBy = hidden
}

// RedactCycle hides the edges of a cycle whose locks the user may not see.
func RedactCycle(cycle []*pb.WaitEdge, user *access.User) {
	for i, edge := range cycle {
		if !user.Has(access.RoleViewer, edge.Lock) {
			hidden := &pb.SessionInfo{Name: access.Redacted}
			cycle[i] = &pb.WaitEdge{Waiter: hidden, Lock: access.Redacted, Blocker: hidden}
		}
	}
}

// Event converts an event. The epoch is the wall-clock time at instant 0, or nil if it is unknown
// (E2).
func Event(e *lease.Event, revision uint64, epoch *time.Time) *pb.Event {
	out := &pb.Event{
		Revision: revision,
		Type:     pb.EventType(e.Type),
		Cause:    pb.Cause(e.Cause),
		Lock:     e.Lock,
		Session:  Session(e.Client),
		Token:    int64(e.Token),
		Slot:     Slot(&e.Entry),
		Latest:   e.Latest,
		Once:     e.Once,
		Position: uint32(e.Position),
		Partial:  e.Partial,
	}
	switch e.Type {
	case lease.EventQueued, lease.EventGranted, lease.EventWithdrawn:
		out.SetSize = uint32(e.SetSize)
	}
	if epoch != nil {
		out.Time = timestamppb.New(epoch.Add(time.Duration(e.At)))
	}
	if e.Type <= lease.EventWithdrawn { // the events about a lease or request
		out.Mode = Mode(e.Mode)
	}
	if d := e.Detail; d != nil {
		out.User = d.User
		out.Key = d.Key
		out.AcceptedToken = int64(d.Accepted)
		out.Successor = Successor(d.Successor)
		out.Size = Size(d.Size)
		out.Outcome = Outcome(d.Outcome)
		out.Locks = slices.Clone(d.Locks)
		if d.Deadlock != nil {
			out.Cycle = Cycle(d.Deadlock.Through)
			if d.Deadlock.Resize != nil {
				out.ClosedBy = Event(d.Deadlock.Resize, 0, nil)
			}
		}
	}
	return out
}

// Outcome converts an outcome. It returns nil for the zero value.
func Outcome(o lease.Outcome) *pb.Outcome {
	if o.Kind == 0 {
		return nil
	}
	return &pb.Outcome{Kind: pb.OutcomeKind(o.Kind), ExitCode: o.ExitCode, Signal: o.Signal}
}

// NotOwner returns the error for a request about another user's session.
func NotOwner(id string) *pb.Error {
	return pb.Errorf(pb.Reason_REASON_PERMISSION_DENIED, "session %q belongs to another user", id)
}

// SessionNotFound returns the error for a request about a session that is not open.
func SessionNotFound(id string) *pb.Error {
	return pb.Errorf(pb.Reason_REASON_SESSION_NOT_FOUND, "session %q not found: it has ended or never existed", id)
}
