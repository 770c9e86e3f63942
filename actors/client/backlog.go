package client

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/btree"
)

const (
	// maxOpens limits the sessions that are being opened at once.
	maxOpens = 128
	// From manyRequests on, a job waits in the process if crowd older jobs are asking for one of its
	// locks. From tooManyRequests on, one is enough, which covers thousands of short queues. Both
	// numbers are below the default quota of 2,000 sessions for each user.
	manyRequests    = 1024
	tooManyRequests = 1536
	crowd           = 32
	// backlogLogInterval is the least time between two log lines about jobs that wait in the process.
	backlogLogInterval = 10 * time.Minute
)

// A backlog holds jobs back before they have a session. A job that waits in the service costs two
// requests every 5 s, so 100,000 of them would starve the keepalives of the running jobs. Here it
// costs none:
//
//	admit ─▶ ready ─┬─▶ opens its session, with at most maxOpens others
//	           ▲    └─▶ line of a crowded lock ─┐
//	           └────────────────────────────────┘ one at a time, once the crowd has thinned
//
// A job waits only for older jobs, so it cannot starve, even if several of its locks take turns at
// being crowded. Their requests would be ahead of its own in the service too, so the backlog adds
// no deadlock. It is safe for concurrent use.
type backlog struct {
	lastTicket atomic.Uint64
	created    time.Time
	responded  atomic.Int64 // nanoseconds from created to the last call of noteResponse

	mu       sync.Mutex
	opens    int
	requests int // for the Locks of jobs, in progress
	ready    *entrants
	lines    map[string]*line // by lock, while it has requests or entrants
	holding  bool             // a line may have entrants
	loggedAt time.Time
}

// A ticket orders jobs by their start. A lower one is older.
type ticket uint64

// A line is the backlog's state for one lock.
type line struct {
	requests []ticket  // in ascending order
	waiting  *entrants // nil while there are none
}

// An entrant is a job that waits to open its session.
type entrant struct {
	ticket   ticket
	claims   []Claim // those for which it may wait in a line
	log      *slog.Logger
	admitted chan struct{}

	queue *entrants // where it waits, or nil once it is admitted
	lock  string    // of the line that it is in, or was in last
}

// entrants is an ordered set. It has at most one entry for each blocked goroutine.
type entrants = btree.BTreeG[*entrant]

func newEntrants() *entrants {
	const degree = 8
	return btree.NewG(degree, (*entrant).before)
}

// before reports whether e goes first. A caller that never waits in a line needs a prompt answer,
// or holds other locks meanwhile, so it does not queue behind a burst either.
func (e *entrant) before(other *entrant) bool {
	urgent, otherUrgent := len(e.claims) == 0, len(other.claims) == 0
	if urgent != otherUrgent {
		return urgent
	}
	return e.ticket < other.ticket
}

func (e *entrant) join(queue *entrants) {
	e.queue = queue
	queue.ReplaceOrInsert(e)
}

func newBacklog() *backlog {
	return &backlog{created: time.Now(), ready: newEntrants(), lines: make(map[string]*line)}
}

// noteResponse notes that the service has opened or extended a session.
func (b *backlog) noteResponse() { b.responded.Store(int64(time.Since(b.created))) }

// inOutage reports whether the service has stopped responding. A job in a line sends no requests,
// so it must learn that from the keepalives of the jobs ahead of it.
func (b *backlog) inOutage() bool {
	return time.Since(b.created)-time.Duration(b.responded.Load()) > 3*maxKeepAliveInterval
}

func (b *backlog) newTicket() ticket { return ticket(b.lastTicket.Add(1)) }

// admit waits until e may open a session, or until ctx is done or closed is closed. If it reports
// true, the caller must call endOpen. Either way, the caller may then read e.lock.
func (b *backlog) admit(ctx context.Context, closed <-chan struct{}, e *entrant) bool {
	b.mu.Lock()
	// No job is ready while sessions may be opened, so this overtakes none.
	if b.opens < maxOpens && b.requests < manyRequests {
		b.opens++
		b.mu.Unlock()
		return true
	}
	e.admitted = make(chan struct{})
	e.join(b.ready)
	b.dispatch()
	b.mu.Unlock()

	select {
	case <-e.admitted:
		return true
	case <-ctx.Done():
	case <-closed:
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	if e.queue == nil {
		return true
	}
	e.queue.Delete(e)
	b.advance(e.lock)
	b.dispatch()
	return false
}

func (b *backlog) endOpen() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.opens--
	b.dispatch()
}

// isNear reports whether so many jobs are in the service that it soon matters where they wait.
func (b *backlog) isNear() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.requests >= manyRequests/2
}

// beginRequest notes that a job waits for a lock in the service, until endRequest.
func (b *backlog) beginRequest(lock string, t ticket) {
	b.mu.Lock()
	defer b.mu.Unlock()
	l := b.lines[lock]
	if l == nil {
		l = new(line)
		b.lines[lock] = l
	}
	i, _ := slices.BinarySearch(l.requests, t)
	l.requests = slices.Insert(l.requests, i, t)
	b.requests++
}

func (b *backlog) endRequest(lock string, t ticket) {
	b.mu.Lock()
	defer b.mu.Unlock()
	l := b.lines[lock]
	i, _ := slices.BinarySearch(l.requests, t)
	l.requests = slices.Delete(l.requests, i, i+1)
	b.requests--
	b.advance(lock)
	// Once the backlog is over, it also ends for the locks whose queues stand still.
	if b.holding && b.requests < manyRequests/2 {
		b.holding = false
		for other := range b.lines {
			b.advance(other)
		}
	}
	b.dispatch()
}

// Callers of the following methods must hold mu.

// dispatch admits the oldest ready jobs, or sends them to a line, while sessions may be opened.
func (b *backlog) dispatch() {
	for b.opens < maxOpens && b.ready.Len() > 0 {
		e, _ := b.ready.DeleteMin()
		b.advance(e.lock) // the next job in its line takes its place
		i := slices.IndexFunc(e.claims, func(c Claim) bool { return b.crowded(b.lines[c.lock], e) })
		if i >= 0 {
			b.hold(e, e.claims[i].lock)
			continue
		}
		b.opens++
		e.queue = nil
		close(e.admitted)
	}
}

// crowded reports whether e must wait for the older requests of a line, which may be nil.
func (b *backlog) crowded(l *line, e *entrant) bool {
	if l == nil || b.requests < manyRequests {
		return false
	}
	older, _ := slices.BinarySearch(l.requests, e.ticket)
	if b.requests >= tooManyRequests {
		return older > 0
	}
	return older >= crowd
}

// hold puts e into the line of a crowded lock.
func (b *backlog) hold(e *entrant, lock string) {
	l := b.lines[lock]
	if l.waiting == nil {
		l.waiting = newEntrants()
	}
	b.holding = true
	e.lock = lock
	e.join(l.waiting)
	if time.Since(b.loggedAt) >= backlogLogInterval {
		b.loggedAt = time.Now()
		// A slow logger must not block every job on mu.
		go e.log.Warn("so many jobs are waiting for locks that further ones wait in this process, "+
			"where lkactor why cannot see them", "lock", lock, "in_service", b.requests)
	}
}

// advance makes the oldest job in the line of a lock ready, unless the lock is still crowded. It
// drops a line that is no longer needed.
func (b *backlog) advance(lock string) {
	l := b.lines[lock]
	if l == nil {
		return
	}
	if l.waiting != nil {
		if e, ok := l.waiting.Min(); ok && !b.crowded(l, e) {
			l.waiting.Delete(e)
			e.join(b.ready)
		}
		if l.waiting.Len() == 0 {
			l.waiting = nil
		}
	}
	if l.waiting == nil && len(l.requests) == 0 {
		delete(b.lines, lock)
	}
}
