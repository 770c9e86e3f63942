package history

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	// stepBytes is how much a search reads between pauses.
	stepBytes = 128 << 10
	// A response is sent once it may have pageBytes of events, or after pageInterval.
	pageBytes    = 64 << 10
	pageInterval = time.Second
	// waitTotalBytes is the size of a pb.WaitTotal without its lock.
	waitTotalBytes = 32
)

// A pager turns the results of a search into responses, and paces the search. After an error, it
// sends nothing more.
type pager struct {
	ctx  context.Context
	pace func(time.Duration) error // may be nil
	send func(*pb.ReadHistoryResponse) error
	err  error

	visit func(*Brief) // if not nil, it gets the events

	page     *pb.ReadHistoryResponse
	waits    map[string]*pb.WaitTotal // those of page, by lock
	pageSize int
	sent     time.Time // when the latest response was sent
	stepSize int
	resumed  time.Time // when the current step began
}

func newPager(ctx context.Context, pace func(time.Duration) error, send func(*pb.ReadHistoryResponse) error) *pager {
	now := time.Now()
	return &pager{
		ctx: ctx, pace: pace, send: send, sent: now, resumed: now,
		page: new(pb.ReadHistoryResponse), waits: make(map[string]*pb.WaitTotal),
	}
}

func (p *pager) warn(text string) {
	p.page.Warnings = append(p.page.Warnings, text)
	p.grow(len(text))
}

// divert passes all events to visit. No page will fill up, so the first one is sent early.
func (p *pager) divert(visit func(*Brief)) {
	p.visit = visit
	p.sent = p.sent.Add(-pageInterval * 2 / 3)
}

func (p *pager) add(e *pb.Event) { p.addSized(e, proto.Size(e)) }

// addSized adds an event that takes at most size bytes.
func (p *pager) addSized(e *pb.Event, size int) {
	if p.visit != nil {
		p.visit(BriefOf(e))
		return
	}
	if changesSize := isResize(e.Type) || e.Type == pb.EventType_EVENT_TYPE_GAP; changesSize && len(p.waits) > 0 {
		p.flush() // see pb.ReadHistoryResponse.Waits
	}
	p.page.Events = append(p.page.Events, e)
	p.grow(size)
}

func (p *pager) grow(size int) {
	p.pageSize += size
	if p.pageSize >= pageBytes {
		p.flush()
	}
}

// count notes that the search has read some bytes. It returns an error if the search must stop.
func (p *pager) count(size int) error {
	p.stepSize += size
	if p.stepSize < stepBytes {
		return p.err
	}
	p.endStep()
	if time.Since(p.sent) >= pageInterval {
		p.flush()
	}
	return p.err
}

func (p *pager) endStep() {
	if p.err == nil {
		p.err = context.Cause(p.ctx)
	}
	if p.err == nil && p.pace != nil {
		p.err = p.pace(time.Since(p.resumed))
	}
	p.stepSize = 0
	p.resume()
}

// resume begins a step. The time since the previous one ended was not work.
func (p *pager) resume() { p.resumed = time.Now() }

func (p *pager) flush() {
	p.endStep()
	page := p.page
	p.page = new(pb.ReadHistoryResponse)
	p.pageSize = 0
	clear(p.waits)
	if p.err != nil {
		return
	}
	p.err = p.send(page)
	p.sent = time.Now()
	p.resume()
}

// finish sends the last response, and returns the first error.
func (p *pager) finish() error {
	p.flush()
	return p.err
}
