package query

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// This file matches what a person has typed against names, and finds the guests of a user without a
// role on the empty prefix. A guest is another user's session that holds or awaits a visible lock.
//
// The search reaches guests through those locks. It cannot walk all sessions by name, because its
// cursor would then reveal the name of a session that the user may not see.

const (
	// guestCursorMark starts the cursor "@AGE/LOCK", which names the next guest and its lock.
	guestCursorMark = "@"
	// maxGuestLocks is the number of locks that one page examines.
	maxGuestLocks = wire.MaxPageBytes / lockQueryBytes
	// foldedPerByte is the length of text whose case costs as much to fold as one response byte.
	foldedPerByte = 16
)

// nameContains reports whether name contains text, ignoring case and the spaces around text. It
// adds the cost.
func (v *view) nameContains(name, text string) bool {
	text = strings.TrimSpace(text)
	if text == "" {
		return true
	}
	v.cost += (len(name) + len(text)) / foldedPerByte
	return strings.Contains(strings.ToLower(name), strings.ToLower(text))
}

// isOnHost reports whether a session is on host, ignoring case and the spaces around both names.
func isOnHost(c *lease.ClientInfo, host string) bool {
	return strings.EqualFold(strings.TrimSpace(c.Metadata[pb.MetadataHost]), strings.TrimSpace(host))
}

// searchSessions is like listSessions, but a search lists the user's guests after the user's own
// sessions.
func (v *view) searchSessions(req *pb.ListSessionsRequest) *pb.Response {
	isSearch := req.GetContains() != "" || req.GetHost() != "" ||
		req.GetState() != pb.ListSessionsRequest_STATE_UNSPECIFIED
	if !isSearch || v.sees("") {
		return v.listSessions(req)
	}

	search := guestSearch{view: v, req: req, homes: make(map[*lease.ClientInfo]string)}
	search.page.MaxItems = req.PageSize
	if cursor, ok := strings.CutPrefix(req.Cursor, guestCursorMark); ok {
		number, lock, _ := strings.Cut(cursor, "/")
		age, err := strconv.ParseInt(number, 10, 64)
		if err != nil {
			return request.Invalid("cursor", "must be the next_cursor of an earlier page").Response()
		}
		return search.from(lock, lease.Age(age))
	}

	own := v.listSessions(req)
	if own.GetError() != nil || own.GetListSessions().NextCursor != "" {
		return own
	}
	search.page.Bytes = v.cost
	for _, session := range own.GetListSessions().Sessions {
		search.page.Add(session)
	}
	return search.from("", 0)
}

// A guestSearch fills one page with guests, ordered by lock and then by age.
type guestSearch struct {
	*view
	req   *pb.ListSessionsRequest
	page  wire.Page[*pb.Session]
	homes map[*lease.ClientInfo]string // see home; it is empty for a guest that does not match
}

// from returns the page that starts at the given lock and age.
func (s *guestSearch) from(lock string, age lease.Age) *pb.Response {
	resp := &pb.ListSessionsResponse{Revision: s.revision()}
	resp.NextCursor = s.fill(lock, age)
	resp.Sessions = s.page.Items
	return &pb.Response{Result: &pb.Response_ListSessions{ListSessions: resp}}
}

// fill adds guests to the page, and returns the next cursor.
func (s *guestSearch) fill(startLock string, startAge lease.Age) string {
	cursor := func(lock string, age lease.Age) string { return fmt.Sprintf("%s%d/%s", guestCursorMark, age, lock) }
	examined := 0
	for _, prefix := range access.Visible(s.user, "") {
		for lock := range s.state.Locks(max(prefix, startLock)) {
			if !strings.HasPrefix(lock, prefix) {
				break
			}
			if examined >= maxGuestLocks {
				return cursor(lock, 0)
			}
			guests := s.guests(lock)
			examined += 1 + len(guests)*wire.ExaminedItemBytes/lockQueryBytes
			for _, guest := range guests {
				if lock == startLock && guest.Age < startAge {
					continue
				}
				if !s.visit(guest, lock) {
					return cursor(lock, guest.Age)
				}
			}
		}
	}
	return ""
}

// guests returns the sessions of other users that hold or await a lock, oldest first.
func (s *guestSearch) guests(lock string) []*lease.ClientInfo {
	l := s.state.Lock(lock)
	d := s.describe(l, lockactor.Describe{MaxHolders: l.Holders, MaxWaiters: l.Waiters})
	s.cost += (l.Holders + l.Waiters) * wire.ExaminedItemBytes
	var guests []*lease.ClientInfo
	for _, entries := range [][]lease.Entry{d.Holders, d.Waiters} {
		for i := range entries {
			if c := entries[i].Client; c.User != s.user.Name {
				guests = append(guests, c)
			}
		}
	}
	slices.SortFunc(guests, func(a, b *lease.ClientInfo) int { return cmp.Compare(a.Age, b.Age) })
	return guests
}

// visit adds a guest to the page if it matches and lock is its home. It returns false if the page
// is too full for that.
func (s *guestSearch) visit(guest *lease.ClientInfo, lock string) bool {
	home, known := s.homes[guest]
	if known && home != lock {
		return true
	}
	if s.page.Full() {
		return false
	}

	costBefore := s.cost
	c := s.state.SessionOf(guest)
	if !known && strings.HasPrefix(guest.Name, s.req.Prefix) && s.sessionMatches(s.req, c) {
		home = s.home(c)
	}
	s.homes[guest] = home
	if home == lock {
		s.page.Add(s.session(c, wire.MaxSummaryItems))
	}
	s.page.Bytes += s.cost - costBefore
	return true
}

// home returns the first visible lock that a guest holds or awaits. The guest is listed only under
// that lock, and thus only once.
func (s *guestSearch) home(c machine.SessionInfo) string {
	var locks []string
	if c.Waiting != "" && s.sees(c.Waiting) {
		locks = append(locks, c.Waiting)
	}
	for _, held := range s.visibleLeases(c) {
		locks = append(locks, held.Lock)
	}
	return slices.Min(locks)
}
