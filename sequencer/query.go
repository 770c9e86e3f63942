package sequencer

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

const (
	// A page is full once it has maxPageItems items or at least maxPageBytes bytes.
	maxPageItems = 1000
	maxPageBytes = 512 << 10
	// examinedLeaseBytes counts toward the size of a page for each lease that the query has to
	// sort, even if the response omits that lease.
	examinedLeaseBytes = 64
	// maxChainLinks is the maximum length of a wait chain.
	maxChainLinks = 100
)

// query answers a valid request for which isQuery is true. The caller must ensure that no deadline
// is due at v.at.
func (v view) query(req *pb.Request) *pb.Response {
	switch op := req.Op.(type) {
	case *pb.Request_Read:
		resp := new(pb.ReadResponse)
		if value, ok := v.m.storedValue(op.Read.Lock, op.Read.Key); ok {
			resp.Value = &value
		}
		return &pb.Response{Result: &pb.Response_Read{Read: resp}}
	case *pb.Request_GetLock:
		resp := &pb.GetLockResponse{Lock: v.lock(v.m.peekLock(op.GetLock.Lock), maxPageItems), Revision: v.revision()}
		if op.GetLock.Timeline {
			resp.Timeline = v.timeline(op.GetLock.Lock)
		}
		return &pb.Response{Result: &pb.Response_GetLock{GetLock: resp}}
	case *pb.Request_GetSession:
		return v.getSession(op.GetSession)
	case *pb.Request_ListLocks:
		return v.listLocks(op.ListLocks)
	case *pb.Request_ListSessions:
		return v.listSessions(op.ListSessions)
	case *pb.Request_GetWaitChain:
		return v.getWaitChain(op.GetWaitChain)
	case *pb.Request_ListEvents:
		after := v.revision()
		if op.ListEvents.AfterRevision != nil {
			after = *op.ListEvents.AfterRevision
		}
		return v.m.listEvents(newEventFilter(op.ListEvents, v.user), after)
	case *pb.Request_ListProblems:
		return v.listProblems(op.ListProblems)
	case *pb.Request_GetStats:
		return v.getStats()
	}
	panic(fmt.Sprintf("no handler for %T", req.Op))
}

func (v view) revision() uint64 { return v.m.live.events.revision }

// A page collects the items of a list response.
type page[T proto.Message] struct {
	limit    uint32 // zero means maxPageItems
	maxBytes int    // zero means maxPageBytes
	items    []T
	bytes    int
}

func (p *page[T]) add(item T) {
	p.items = append(p.items, item)
	p.bytes += proto.Size(item)
}

func (p *page[T]) full() bool {
	n := uint32(len(p.items))
	return n == maxPageItems || p.limit != 0 && n == p.limit || p.bytes >= cmp.Or(p.maxBytes, maxPageBytes)
}

func (v view) getSession(req *pb.GetSessionRequest) *pb.Response {
	c, err := v.visibleSession(req.SessionId)
	if err != nil {
		return err.Response()
	}
	resp := &pb.GetSessionResponse{Session: v.session(c, math.MaxInt), Revision: v.revision()}
	var queues []queueKey
	for _, held := range resp.Session.Leases {
		if n := v.m.peekLock(held.Lock).NumWaiters(); n > 0 {
			queues = append(queues, queueKey{n, held.Lock})
		}
	}
	slices.SortStableFunc(queues, func(a, b queueKey) int { return b.waiters - a.waiters })
	p := page[*pb.Lock]{limit: maxSummaryItems}
	for i := 0; i < len(queues) && !p.full(); i++ {
		p.add(v.lock(v.m.peekLock(queues[i].lock), maxSummaryItems))
	}
	resp.Contended, resp.ContendedCount = p.items, uint32(len(queues))
	return &pb.Response{Result: &pb.Response_GetSession{GetSession: resp}}
}

// listLocks returns a page of locks. The cursor is the name of the page's first lock.
func (v view) listLocks(req *pb.ListLocksRequest) *pb.Response {
	names := v.m.live.locks.inUse
	if req.GetContended() {
		names = v.m.live.locks.contended
	}
	resp := &pb.ListLocksResponse{Revision: v.revision()}
	p := page[*pb.Lock]{limit: req.GetPageSize()}
	for _, prefix := range v.user.Visible(req.GetPrefix()) {
		names.AscendGreaterOrEqual(max(prefix, req.GetCursor()), func(name string) bool {
			if !strings.HasPrefix(name, prefix) || resp.NextCursor != "" {
				return false
			}
			if p.full() {
				resp.NextCursor = name
				return false
			}
			p.add(v.lock(v.m.peekLock(name), maxSummaryItems))
			return true
		})
	}
	resp.Locks = p.items
	return &pb.Response{Result: &pb.Response_ListLocks{ListLocks: resp}}
}

// listSessions returns a page of sessions. The cursor is "AGE/NAME" of the page's first session.
func (v view) listSessions(req *pb.ListSessionsRequest) *pb.Response {
	start := &lease.Client{User: v.user.Name, Name: req.GetPrefix()}
	if req.GetCursor() != "" {
		number, name, _ := strings.Cut(req.Cursor, "/")
		age, err := strconv.ParseInt(number, 10, 64)
		if err != nil || !strings.HasPrefix(name, req.Prefix) {
			return request.Invalid("cursor", "must be the next_cursor of an earlier page with the same prefix").Response()
		}
		start.Name, start.Age = name, lease.Age(age)
	}
	sessions, all := v.m.live.sessions.byUser, v.sees("")
	if all {
		sessions = v.m.live.sessions.byName
	}
	resp := &pb.ListSessionsResponse{Revision: v.revision()}
	p := page[*pb.Session]{limit: req.GetPageSize()}
	sessions.AscendGreaterOrEqual(start, func(id *lease.Client) bool {
		if !strings.HasPrefix(id.Name, req.GetPrefix()) || !all && id.User != v.user.Name {
			return false
		}
		if p.full() {
			resp.NextCursor = fmt.Sprintf("%d/%s", id.Age, id.Name)
			return false
		}
		c := v.m.clients.at(id.Index)
		p.add(v.session(c, maxSummaryItems))
		p.bytes += c.NumLeases() * examinedLeaseBytes
		return true
	})
	resp.Sessions = p.items
	return &pb.Response{Result: &pb.Response_ListSessions{ListSessions: resp}}
}

func (v view) getWaitChain(req *pb.GetWaitChainRequest) *pb.Response {
	if _, err := v.visibleSession(req.SessionId); err != nil {
		return err.Response()
	}
	resp := &pb.GetWaitChainResponse{Revision: v.revision()}
	p := page[*pb.GetWaitChainResponse_Link]{limit: maxChainLinks}
	seen := make(map[*clientRecord]bool)
	for queue := []string{req.SessionId}; len(queue) > 0; queue = queue[1:] {
		c := v.m.clients.get(queue[0])
		if seen[c] || c.Waiting() == "" {
			continue
		}
		seen[c] = true
		if p.full() {
			resp.Truncated, resp.ContinuesAt = true, append(resp.ContinuesAt, queue[0])
			continue
		}
		if !v.sees(c.Waiting()) {
			waiter := &pb.Waiter{Session: clientToProto(c.id)}
			p.add(&pb.GetWaitChainResponse_Link{Waiter: waiter, Lock: &pb.Lock{Name: access.Redacted}})
			continue
		}
		l := v.m.peekLock(c.Waiting())
		waiter := v.waiter(l.Waiter(c.Ref(l.Name())))
		link := &pb.GetWaitChainResponse_Link{Waiter: waiter, Lock: v.lock(l, maxSummaryItems)}
		p.add(link)
		resp.Truncated = resp.Truncated || l.NumHolders() > maxSummaryItems
		for _, h := range link.Lock.Holders {
			queue = append(queue, h.Session.Id)
		}
	}
	resp.Links = p.items
	return &pb.Response{Result: &pb.Response_GetWaitChain{GetWaitChain: resp}}
}
