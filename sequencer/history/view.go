package history

import (
	"hash/maphash"
	"slices"
	"strings"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A view decides what a user may see: what Watch would show, the outages, and the sessions on the
// user's locks. It looks only at decoded events, never at the text of a line.
type view struct {
	user     *access.User
	seesAll  bool
	sessions recentSet // the IDs of those that have used the user's locks
}

func newView(user *access.User) *view {
	return &view{user: user, seesAll: user.Has(access.RoleViewer, "")}
}

// admit reports whether the user may see e, and removes the parts that the user may not.
func (v *view) admit(e *pb.Event) bool {
	if v.seesAll {
		return true
	}
	if !v.sees(e) {
		return false
	}
	// Anyone can name any ID in a request, which must not make that session visible. Only the
	// events of a session's own user have its age.
	if e.Lock != "" && e.Session.GetAge() > 0 {
		v.sessions.add([]byte(e.Session.Id))
	}

	wire.Redact(e, v.user)
	e.Deadlocked = slices.DeleteFunc(e.Deadlocked, func(s *pb.SessionInfo) bool { return !v.owns(s.User) })
	if e.Error != nil && e.Error.Reason != pb.Reason_REASON_UNSPECIFIED && !v.owns(e.User) {
		e.Error.Message = DescribeReason(e.Error.Reason) // the message may name another lock
	}
	return true
}

func (v *view) sees(e *pb.Event) bool {
	switch e.Type {
	case pb.EventType_EVENT_TYPE_PROGRESS, pb.EventType_EVENT_TYPE_LEADER_CHANGED, pb.EventType_EVENT_TYPE_STALLED:
		return true
	case pb.EventType_EVENT_TYPE_UNSPECIFIED:
		return false
	}
	if e.Lock != "" {
		return v.user.Has(access.RoleViewer, e.Lock)
	}
	isVisible := func(lock string) bool { return v.user.Has(access.RoleViewer, lock) }
	usesVisibleLock := v.sessions.has([]byte(e.Session.GetId())) || slices.ContainsFunc(e.Locks, isVisible)
	return v.owns(e.Session.GetUser()) || v.owns(e.User) || usesVisibleLock
}

func (v *view) owns(user string) bool { return user != "" && user == v.user.Name }

// DescribeReason returns words such as "session not found".
func DescribeReason(reason pb.Reason) string {
	name := strings.TrimPrefix(reason.String(), "REASON_")
	return strings.ToLower(strings.ReplaceAll(name, "_", " "))
}

// A recentSet has the names that were added during the current file or the one before it, so the
// size of a file bounds the set's memory. Whatever is still in use is repeated at the start of each
// file. The zero value is empty.
type recentSet struct{ current, previous map[fingerprint]struct{} }

func (s *recentSet) add(name []byte) {
	if s.current == nil {
		s.current = make(map[fingerprint]struct{}, len(s.previous))
	}
	s.current[fingerprintOf(name)] = struct{}{}
}

func (s *recentSet) has(name []byte) bool {
	if len(s.current) == 0 && len(s.previous) == 0 {
		return false
	}
	key := fingerprintOf(name)
	_, isCurrent := s.current[key]
	_, isPrevious := s.previous[key]
	return isCurrent || isPrevious
}

// hasCurrent reports whether name was added during the current file.
func (s *recentSet) hasCurrent(name []byte) bool {
	_, ok := s.current[fingerprintOf(name)]
	return ok
}

func (s *recentSet) remove(name []byte) {
	key := fingerprintOf(name)
	delete(s.current, key)
	delete(s.previous, key)
}

func (s *recentSet) nextFile() {
	s.previous = s.current
	s.current = nil
}

// A fingerprint stands for a name in the maps that a search uses for every job. Such a map needs no
// copy of the name, and the garbage collector need not scan it. The seed is random, so a user cannot
// choose names that collide.
type fingerprint uint64

var fingerprintSeed = maphash.MakeSeed()

func fingerprintOf(name []byte) fingerprint { return fingerprint(maphash.Bytes(fingerprintSeed, name)) }
