package conformance

import (
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/actors/internal/model/randomlog"
	"github.com/leasekeeper/lkactor/actors/internal/model/reference"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// eventState is the state that a watcher reconstructs from events alone (A4).
type eventState struct {
	revision uint64
	sessions map[string]bool
	locks    map[string]lockState // only locks that are in use or have a size
}

type lockState struct {
	holders, waiters []claim
	minHold          claim
	size             storedSize
}

type storedSize struct {
	isSet bool
	slots uint32
	user  string
}

type claim struct {
	session string
	mode    pb.Mode
	token   int64
	slot    uint32
	hasSlot bool
	revoked bool
	latest  int64
	once    string
	setSize uint32 // of a waiter
}

func newEventState() *eventState {
	return &eventState{sessions: map[string]bool{}, locks: map[string]lockState{}}
}

// apply updates s with the events of the command that the model applied last.
func (s *eventState) apply(model *reference.Live, events []*pb.Event) error {
	if err := checkResizeEvent(model.Resized, events); err != nil {
		return err
	}
	var granted []string
	deadlocks := model.Deadlocks
	for _, e := range events {
		s.revision++
		if e.Revision != s.revision || !s.allows(e) {
			return fmt.Errorf("event %v is impossible as revision %d in lock state %+v", e, s.revision, s.locks[e.Lock])
		}
		if e.Type == pb.EventType_EVENT_TYPE_DEADLOCK {
			if len(deadlocks) == 0 {
				return fmt.Errorf("event %v is a deadlock that the model does not have", e)
			}
			if err := model.CheckVictim(deadlocks[0], e.Session.GetId(), e.Cycle); err != nil {
				return fmt.Errorf("event %d: %w", e.Revision, err)
			}
			if want := deadlocks[0].ClosedBy; !proto.Equal(e.ClosedBy, want) {
				return fmt.Errorf("event %d is closed by %v, want %v", e.Revision, e.ClosedBy, want)
			}
			if want := deadlocks[0].GrantsBefore; len(granted) != want {
				return fmt.Errorf("event %d is a deadlock after %d grants, want %d", e.Revision, len(granted), want)
			}
			deadlocks = deadlocks[1:]
		}
		if e.Type == pb.EventType_EVENT_TYPE_GRANTED {
			granted = append(granted, e.Lock)
		}
		s.fold(e)
	}
	if len(deadlocks) > 0 {
		return fmt.Errorf("the events lack %d deadlocks", len(deadlocks))
	}
	if !slices.Equal(granted, model.Granted) {
		return fmt.Errorf("locks were granted in the order %q, want %q", granted, model.Granted)
	}
	return nil
}

// checkResizeEvent returns an error unless want is the only event about a size, or is nil and there
// is none (N16).
func checkResizeEvent(want *pb.Event, events []*pb.Event) error {
	var got []*pb.Event
	for _, e := range events {
		if e.Type == pb.EventType_EVENT_TYPE_SIZE_SET || e.Type == pb.EventType_EVENT_TYPE_SIZE_REMOVED {
			e = proto.CloneOf(e)
			e.Revision = 0
			e.Time = nil
			got = append(got, e)
		}
	}
	if want == nil {
		return compareEvents(got, nil)
	}
	return compareEvents(got, []*pb.Event{want})
}

// allows reports whether e can happen in the current state.
func (s *eventState) allows(e *pb.Event) bool {
	id := e.Session.GetId()
	lock := s.locks[e.Lock]
	position := slices.IndexFunc(lock.waiters, func(c claim) bool { return c.session == id })
	held := slices.IndexFunc(lock.holders, func(c claim) bool {
		return c.session == id && c.token == e.Token
	})
	switch e.Type {
	case pb.EventType_EVENT_TYPE_SESSION_OPENED:
		return !s.sessions[id]
	case pb.EventType_EVENT_TYPE_SESSION_ENDED:
		return s.sessions[id]
	case pb.EventType_EVENT_TYPE_QUEUED:
		return s.sessions[id] && position < 0 && lock.allowsPosition(e)
	case pb.EventType_EVENT_TYPE_GRANTED:
		free := len(lock.holders) == 0
		joinsReaders := !free && e.Mode == pb.Mode_MODE_SHARED && lock.holders[0].mode == e.Mode
		compatible := (free || joinsReaders) && lock.minHold.token == 0
		// A set may take a lock ahead of the requests that arrived after it (N15).
		isNext := len(lock.waiters) == 0 || position == 0 || position < 0 && e.SetSize > 0
		withinSize := e.Slot == nil || !lock.size.isSet || *e.Slot < lock.size.slots
		return s.sessions[id] && compatible && isNext && withinSize
	case pb.EventType_EVENT_TYPE_WITHDRAWN:
		return position >= 0 && lock.allowsSuccessor(e)
	case pb.EventType_EVENT_TYPE_DEADLOCK:
		return position >= 0
	case pb.EventType_EVENT_TYPE_RENEWED, pb.EventType_EVENT_TYPE_REVOKED:
		return held >= 0 && !lock.holders[held].revoked
	case pb.EventType_EVENT_TYPE_LEASE_ENDED:
		return held >= 0
	case pb.EventType_EVENT_TYPE_MIN_HOLD_STARTED:
		return len(lock.holders) == 0 && lock.minHold.token == 0
	case pb.EventType_EVENT_TYPE_MIN_HOLD_ENDED:
		return lock.minHold == claim{session: id, token: e.Token}
	case pb.EventType_EVENT_TYPE_WRITE_REJECTED:
		return e.Token < e.AcceptedToken
	case pb.EventType_EVENT_TYPE_SIZE_SET, pb.EventType_EVENT_TYPE_SIZE_REMOVED:
		return true
	}
	return false
}

// allowsPosition reports whether a QUEUED event has a possible position. A request that never waits
// has none (N13, N14).
func (l lockState) allowsPosition(e *pb.Event) bool {
	if e.Cause != pb.Cause_CAUSE_UNSPECIFIED {
		return e.Position == 0
	}
	return e.Position >= 1 && int(e.Position) <= len(l.waiters)+1
}

// allowsSuccessor reports whether a WITHDRAWN event names the right successor, or rightly has none
// (N13).
func (l lockState) allowsSuccessor(e *pb.Event) bool {
	if e.Cause != pb.Cause_CAUSE_REPLACED {
		return e.Successor == nil
	}
	if e.Successor.GetLatest() <= e.Latest {
		return false
	}
	var sessions []string
	for _, c := range slices.Concat(l.holders, l.waiters) {
		if c.latest == e.Successor.Latest {
			sessions = append(sessions, c.session)
		}
	}
	if e.Successor.Session == nil {
		return len(sessions) == 0
	}
	return slices.Contains(sessions, e.Successor.Session.Id)
}

func (s *eventState) fold(e *pb.Event) {
	id := e.Session.GetId()
	lock := s.locks[e.Lock]
	own := func(c claim) bool { return c.session == id }
	switch e.Type {
	case pb.EventType_EVENT_TYPE_SESSION_OPENED:
		s.sessions[id] = true
	case pb.EventType_EVENT_TYPE_SESSION_ENDED:
		delete(s.sessions, id)
	case pb.EventType_EVENT_TYPE_QUEUED:
		waiter := claim{session: id, mode: e.Mode, latest: e.Latest, once: e.Once, setSize: e.SetSize}
		lock.waiters = slices.Insert(lock.waiters, max(0, int(e.Position)-1), waiter)
	case pb.EventType_EVENT_TYPE_GRANTED:
		lock.waiters = slices.DeleteFunc(lock.waiters, own)
		lock.holders = append(lock.holders, claim{
			session: id,
			mode:    e.Mode,
			token:   e.Token,
			slot:    e.GetSlot(),
			hasSlot: e.Slot != nil,
			latest:  e.Latest,
			once:    e.Once,
		})
	case pb.EventType_EVENT_TYPE_WITHDRAWN:
		lock.waiters = slices.DeleteFunc(lock.waiters, own)
	case pb.EventType_EVENT_TYPE_REVOKED:
		i := slices.IndexFunc(lock.holders, own)
		lock.holders[i].revoked = true
	case pb.EventType_EVENT_TYPE_LEASE_ENDED:
		lock.holders = slices.DeleteFunc(lock.holders, own)
	case pb.EventType_EVENT_TYPE_MIN_HOLD_STARTED:
		lock.minHold = claim{session: id, token: e.Token}
	case pb.EventType_EVENT_TYPE_MIN_HOLD_ENDED:
		lock.minHold = claim{}
	case pb.EventType_EVENT_TYPE_SIZE_SET:
		lock.size = storedSize{isSet: true, slots: e.GetSize(), user: e.User}
	case pb.EventType_EVENT_TYPE_SIZE_REMOVED:
		lock.size = storedSize{}
	}
	s.locks[e.Lock] = lock
	if lock.equal(lockState{}) {
		delete(s.locks, e.Lock)
	}
}

// compare returns an error unless s has the same sessions and locks as the model.
func (s *eventState) compare(model *reference.Live) error {
	query := func(op proto.Message) *pb.Response { return model.Apply(randomlog.Command(0, "", op)) }
	want := newEventState()
	for _, session := range query(&pb.ListSessionsRequest{}).GetListSessions().Sessions {
		want.sessions[session.Info.Id] = true
	}
	for _, listed := range query(&pb.ListLocksRequest{}).GetListLocks().Locks {
		lock := query(&pb.GetLockRequest{Lock: listed.Name}).GetGetLock().Lock
		state := lockState{minHold: claim{session: lock.MinHold.GetSession().GetId(), token: lock.MinHold.GetToken()}}
		state.size = storedSize{isSet: lock.Size != nil, slots: lock.GetSize(), user: lock.ResizedBy}
		for _, h := range lock.Holders {
			l := h.Lease
			state.holders = append(state.holders, claim{
				session: h.Session.Id,
				mode:    l.Mode,
				token:   l.Token,
				slot:    l.GetSlot(),
				hasSlot: l.Slot != nil,
				revoked: l.Revoked,
				latest:  h.Latest,
				once:    h.Once,
			})
		}
		for _, w := range lock.Waiters {
			waiter := claim{session: w.Session.Id, mode: w.Mode, latest: w.Latest, once: w.Once, setSize: w.SetSize}
			state.waiters = append(state.waiters, waiter)
		}
		want.locks[lock.Name] = state
	}

	if !maps.Equal(s.sessions, want.sessions) || !maps.EqualFunc(s.locks, want.locks, lockState.equal) {
		return fmt.Errorf("state from events:\n got %v %+v\nwant %v %+v",
			s.sessions, s.locks, want.sessions, want.locks)
	}
	return nil
}

func (l lockState) equal(other lockState) bool {
	return slices.Equal(l.holders, other.holders) &&
		slices.Equal(l.waiters, other.waiters) &&
		l.minHold == other.minHold &&
		l.size == other.size
}
