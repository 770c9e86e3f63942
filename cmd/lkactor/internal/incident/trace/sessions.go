package trace

import (
	"fmt"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// sessions gives the sessions in a server's history unique names, so that sentences can tell them
// apart. If another session that is known to be open has the same name, the new one is called
// NAME#AGE, where the age is the number that the service gives each session as it opens. A search
// of the history may leave out when a session opens and ends, so a session also counts as open for
// as long as it holds or awaits a lock.
type sessions struct {
	byID  map[string]*session
	names map[string]bool
}

type session struct {
	lease.ClientInfo
	opened bool            // its opening has been seen
	locks  map[string]bool // that it holds or awaits
}

func newSessions() sessions {
	return sessions{byID: make(map[string]*session), names: make(map[string]bool)}
}

// client returns a session with its unique name, or with its own name if it is not known.
func (ss *sessions) client(info *pb.SessionInfo) *lease.ClientInfo {
	if s := ss.byID[info.GetId()]; s != nil {
		return &s.ClientInfo
	}
	return &lease.ClientInfo{
		ID:       info.GetId(),
		Name:     info.GetName(),
		Age:      lease.Age(info.GetAge()),
		User:     info.GetUser(),
		Metadata: info.GetMetadata(),
	}
}

// observe applies an event, and returns its session.
func (ss *sessions) observe(r *pb.Event) *lease.ClientInfo {
	if r.Type == pb.EventType_EVENT_TYPE_MIN_HOLD_STARTED || r.Type == pb.EventType_EVENT_TYPE_MIN_HOLD_ENDED {
		return ss.client(r.Session) // a minimum hold may outlive its session
	}
	s := ss.byID[r.Session.GetId()]
	if s == nil {
		s = &session{ClientInfo: *ss.client(r.Session), locks: make(map[string]bool)}
		for ss.names[s.Name] {
			s.Name = fmt.Sprintf("%s#%d", s.Name, s.Age)
		}
		ss.byID[s.ID] = s
		ss.names[s.Name] = true
	}

	switch r.Type {
	case pb.EventType_EVENT_TYPE_SESSION_OPENED:
		s.opened = true
	case pb.EventType_EVENT_TYPE_SESSION_ENDED:
		s.opened = false
	case pb.EventType_EVENT_TYPE_QUEUED, pb.EventType_EVENT_TYPE_GRANTED:
		s.locks[r.Lock] = true
	case pb.EventType_EVENT_TYPE_LEASE_ENDED, pb.EventType_EVENT_TYPE_WITHDRAWN:
		delete(s.locks, r.Lock)
	}
	if !s.opened && len(s.locks) == 0 {
		delete(ss.byID, s.ID)
		delete(ss.names, s.Name)
	}
	return &s.ClientInfo
}
