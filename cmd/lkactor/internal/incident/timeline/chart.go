// Package timeline draws the events of package trace: a lane for each lock, a bar for each lease,
// wait and size of a pool, and a marker for every other event. A lane above them shows the outages
// and leader changes of the service.
//
// [Chart.WriteSVG] writes a static picture and [Chart.WriteHTML] an interactive page. Both are
// single files that load nothing.
package timeline

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
)

// maxEvents limits a chart to what a browser opens within a few seconds.
const maxEvents = 300_000

var (
	// ErrEmpty is returned for a chart without any event, lease, wait or outage.
	ErrEmpty = errors.New("nothing to draw: no event on a lock matches")
	// ErrTooLarge is returned if there are too many events for the output format.
	ErrTooLarge = errors.New("too many events to draw")
)

// A Chart collects events and draws them. The zero value is an empty chart.
type Chart struct {
	Title string
	// Note, if not empty, qualifies the events in the line below the title.
	Note  string
	Moves bool // whether to mark where a set moves to another queue
	// Lock, if not empty, is the lock for which the events have been selected.
	Lock string
	// Start and End are the period that has been read, by default that of the events. The chart
	// shows the part of it in which there is something to draw.
	Start, End trace.Time

	summary trace.Summary
	lanes   map[string]*lane
	open    map[holder]*bar
	ended   map[holder]*bar   // the latest visible bar of each client, until its outcome
	colors  map[string]int    // by client
	sizes   map[string][]*bar // by lock, oldest first
	outages []*trace.Event
}

type holder struct{ lock, client string }

// A lane holds everything that is drawn for one lock. Its strings are already escaped for display,
// and its times are in seconds (see [trace.Time.Seconds]). The page reads it as JSON.
type lane struct {
	Name    string    `json:"name"`
	Bars    []*bar    `json:"bars"`
	Markers []*marker `json:"markers"`
	Rows    int       `json:"rows"` // the number of rows of bars
}

// A bar is a lease, the wait for one, the size of a pool, or an outage.
type bar struct {
	Client string  `json:"client"`
	Color  int     `json:"color"` // an index into the palette in colors.css
	Label  string  `json:"label"`
	Wait   bool    `json:"wait,omitzero"`
	Shared bool    `json:"shared,omitzero"`
	Outage bool    `json:"outage,omitzero"`
	Size   bool    `json:"size,omitzero"`
	Row    int     `json:"row"` // within the lane: first sizes, then leases, then waits
	From   float64 `json:"from"`
	To     float64 `json:"to"`
	// Events describes the start of the bar and, unless it is still open, its end.
	Events []string `json:"events"`

	lock string
}

// A marker is an event that does not start a bar.
type marker struct {
	Kind    trace.Kind `json:"kind"`
	At      float64    `json:"at"`
	Client  string     `json:"client"`
	Label   string     `json:"label,omitzero"` // a few words to draw next to the marker
	Problem bool       `json:"problem,omitzero"`
	Text    string     `json:"text"`
	Cycle   []string   `json:"cycle,omitzero"`
	// Names has the locks and clients by which the page's filter finds a problem. AnyName is set if
	// the problem may concern others too.
	Names   []string `json:"names,omitzero"`
	AnyName bool     `json:"anyName,omitzero"`
	Row     int      `json:"row"` // the row of its bar, or the first row below the bars

	bar *bar
}

// A symbol is the shape and the legend entry of a marker. chart.css styles it by kind.
type symbol struct {
	Kind   trace.Kind `json:"kind"`
	Legend string     `json:"legend"`
	Path   string     `json:"path"` // SVG path data, about ten pixels wide and centered on the origin
}

// These kinds have their own symbols, although package trace reports them as other kinds.
const (
	sharedLease      trace.Kind = "shared"
	forcedRevocation trace.Kind = "forced"
	lostInDeadlock   trace.Kind = "victim"
	failedJob        trace.Kind = "failed_job"
)

// storedSize is the kind of the bar between two resizes.
const storedSize trace.Kind = "size"

var symbols = []symbol{
	{trace.Granted, "holds the lock", "M-8-5H8V5H-8Z"},
	{sharedLease, "holds a shared lease", "M-8-5H8V5H-8Z"},
	{trace.Queued, "waits", "M-8-4H8V4H-8Z"},
	{trace.Renewed, "renewed", "M-2.5-4L2 0L-2.5 4"},
	{trace.Released, "released", "M-3 0a3 3 0 1 0 6 0a3 3 0 1 0-6 0Z"},
	{trace.Expired, "expired", "M-8-4.5H0V4.5Z"},
	{trace.Withdrawn, "left the queue", "M-4 0H4"},
	{trace.Moved, "moved to another queue", "M-4-2.5L0 2L4-2.5"},
	{trace.Replaced, "replaced", "M0 5V-5M-4-1L0-5L4-1"},
	{trace.Skipped, "skipped", "M-4-4L2 0L-4 4ZM4-4V4"},
	{trace.Revoked, "revoked", "M0-4L4 0L0 4L-4 0Z"},
	{forcedRevocation, "revoked by force", "M0-5L5 0L0 5L-5 0Z"},
	{lostInDeadlock, "lost in a deadlock", "M-8-4.5H0V4.5Z"},
	{failedJob, "job failed", "M0-6L6 5H-6Z"},
	{trace.MinHoldStarted, "minimum hold", "M-2-4V4M2-4V4"},
	{storedSize, "stored size or pause", "M-8-5H8V5H-8Z"},
	{trace.SizeSet, "size set", "M-4-2H4M-4 2H4"},
	{trace.SizeRemoved, "size removed", "M-4-2H4M-4 2H4M2-5L-2 5"},
	{trace.Result, "read or inspect", "M-2 0a2 2 0 1 0 4 0a2 2 0 1 0-4 0Z"},
	{trace.Failed, "request rejected", "M-3-3L3 3M3-3L-3 3"},
	{trace.Wrote, "write accepted", "M-4 0L-1 3.5L4.5-4"},
	{trace.StaleWrite, "stale write rejected", "M-4.5-4.5L4.5 4.5M4.5-4.5L-4.5 4.5"},
	{trace.Deadlock, "deadlock", "M0-6L6 0L0 6L-6 0Z"},
	{trace.Stalled, "outage: nothing was logged", "M-8-5H8V5H-8Z"},
	{trace.LeaderChanged, "new leader or restart", "M0 7V-7L7-4L0-1"},
}

// paletteSize is the number of client colors in colors.css.
const paletteSize = 8

func symbolFor(kind trace.Kind) (symbol, bool) {
	i := slices.IndexFunc(symbols, func(s symbol) bool { return s.Kind == kind })
	if i < 0 {
		return symbols[0], false
	}
	return symbols[i], true
}

// Add adds the next event. Pass visible = false for events before the time range to draw: they
// only contribute bars that reach into the range.
func (c *Chart) Add(e *trace.Event, visible bool) error {
	if e.Kind == trace.Gap {
		c.endBars(e, visible)
	}
	if e.IsOutage() && visible {
		c.outages = append(c.outages, e)
	}
	_, drawn := symbolFor(markerKind(e))
	// A history file begins by repeating the pool sizes that are in force, as operation 0. Such a
	// size may be months old, and would stretch the time range that far.
	isOldSize := e.Kind == trace.SizeSet && e.Operation == 0
	if e.Outcome != nil && visible {
		c.addOutcome(e)
	}
	if !drawn || isOldSize || e.Lock == "" && !e.IsProblem() || !e.At.Valid {
		return nil
	}
	if c.lanes == nil {
		c.lanes = make(map[string]*lane)
		c.open = make(map[holder]*bar)
		c.ended = make(map[holder]*bar)
		c.colors = make(map[string]int)
	}

	text := describe(e)
	b := c.updateBar(e, text, visible)
	if !visible || e.Kind == trace.Moved && !c.Moves {
		return nil
	}
	c.summary.Add(e)
	if c.summary.Events > maxEvents {
		return fmt.Errorf("%w: the limit is %d", ErrTooLarge, maxEvents)
	}
	if e.Kind != trace.Granted && e.Kind != trace.Queued {
		c.addMarker(e, text, b)
	}
	return nil
}

// addMarker adds a marker for e on b or, if that is nil, below the bars.
func (c *Chart) addMarker(e *trace.Event, text string, b *bar) {
	m := &marker{
		Kind:    markerKind(e),
		At:      e.At.Seconds(),
		Client:  escape.Terminal(e.Client),
		Label:   label(e),
		Problem: e.IsProblem(),
		Text:    text,
		Cycle:   e.Cycle,
		bar:     b,
	}
	if m.Problem {
		names, complete := e.Names()
		m.AnyName = !complete
		for _, name := range names {
			m.Names = append(m.Names, escape.Terminal(name))
		}
	}
	lock := cmp.Or(e.Lock, c.Lock)
	if lock == "" && len(e.Locks) > 0 {
		lock = e.Locks[0]
	}
	l := c.lane(cmp.Or(lock, "(no lock)"))
	l.Markers = append(l.Markers, m)
}

// addOutcome adds the outcome of a job to its last bar in each lane.
func (c *Chart) addOutcome(e *trace.Event) {
	for _, lock := range e.Locks {
		key := holder{lock, e.SessionID}
		if b := c.ended[key]; b != nil {
			b.Label += "; " + e.Outcome.String()
			b.Events = append(b.Events, describe(e))
			delete(c.ended, key)
		}
	}
}

func describe(e *trace.Event) string { return fmt.Sprintf("At %s (%s): %s", e.At, e.Position, e.Text) }

func markerKind(e *trace.Event) trace.Kind {
	switch {
	case e.Kind == trace.Released && e.Loss != nil:
		return forcedRevocation
	case e.IsLostInDeadlock():
		return lostInDeadlock
	case e.Outcome.IsFailure():
		return failedJob
	case e.Kind == trace.MinHoldEnded && e.IsProblem():
		return trace.Revoked
	}
	return e.Kind
}

// endBars ends all bars at a gap in the history. The snapshot after the gap starts new ones.
func (c *Chart) endBars(gap *trace.Event, visible bool) {
	byName := func(a, b holder) int {
		return cmp.Or(cmp.Compare(a.lock, b.lock), cmp.Compare(a.client, b.client))
	}
	for _, key := range slices.SortedFunc(maps.Keys(c.open), byName) {
		end := &trace.Event{Kind: trace.Released, At: gap.At, Lock: key.lock, Client: key.client}
		c.updateBar(end, fmt.Sprintf("From %s, %s", gap.At, gap.Text), visible)
	}
}

func (c *Chart) lane(lock string) *lane {
	if c.lanes[lock] == nil {
		c.lanes[lock] = &lane{Name: escape.Terminal(lock)}
	}
	return c.lanes[lock]
}

// updateBar starts, extends or ends a bar. It returns the bar on which e is drawn, if any.
func (c *Chart) updateBar(e *trace.Event, text string, visible bool) *bar {
	key := holder{e.Lock, e.Client}
	b := c.open[key]
	switch e.Kind {
	case trace.Renewed, trace.Revoked:
		if b != nil { // a wall clock that jumps back can put the grant after the time range
			b.To = e.Expires.Seconds()
		}
		return b
	case trace.Queued, trace.Granted, trace.Released, trace.Moved, trace.Expired,
		trace.Withdrawn, trace.Replaced, trace.Skipped:
		delete(c.open, key)
	default:
		return nil
	}

	if b != nil && visible {
		b.To = e.At.Seconds()
		b.Events = append(b.Events, text)
		c.ended[holder{e.Lock, e.SessionID}] = b
		c.lane(e.Lock).Bars = append(c.lane(e.Lock).Bars, b)
	}
	if e.Kind == trace.Queued || e.Kind == trace.Granted {
		c.open[key] = c.newBar(e, text)
	}
	if e.Kind == trace.Replaced || e.Kind == trace.Skipped {
		return nil // only a marker below the bars has room for its label
	}
	return b
}

func (c *Chart) newBar(e *trace.Event, text string) *bar {
	if _, ok := c.colors[e.Client]; !ok {
		c.colors[e.Client] = len(c.colors) % paletteSize
	}
	b := &bar{
		Client: escape.Terminal(e.Client),
		Color:  c.colors[e.Client],
		Wait:   e.Kind == trace.Queued,
		Shared: e.Shared,
		From:   e.At.Seconds(),
		To:     math.Inf(1),
		Events: []string{text},
		lock:   e.Lock,
	}
	b.Label = fmt.Sprintf("%s holds token %d", b.Client, e.Token)
	if e.Slot != nil {
		b.Label = fmt.Sprintf("%s holds slot %d, token %d", b.Client, *e.Slot, e.Token)
	}
	if b.Wait {
		b.Label = b.Client + " waits"
		if e.SetSize > 0 {
			b.Label += fmt.Sprintf(" for one of its %d locks", e.SetSize)
		}
	}
	if e.Expires.Valid {
		b.To = e.Expires.Seconds()
	}
	return b
}

func label(e *trace.Event) string {
	writer := fmt.Sprintf("with token %d", e.Token)
	if e.Client != "" {
		writer = fmt.Sprintf("by %s (token %d)", escape.Terminal(e.Client), e.Token)
	}
	switch e.Kind {
	case trace.Replaced:
		return fmt.Sprintf("%s replaced by version %d", escape.Terminal(e.Client), e.Successor.Latest)
	case trace.Skipped:
		return escape.Terminal(e.Client) + " skipped, already done for " + escape.Terminal(e.Once)
	case trace.Wrote:
		if e.Once != "" {
			return escape.Terminal(e.Once) + " recorded as done " + writer
		}
		return "write " + writer
	case trace.StaleWrite:
		return "stale write " + writer + " rejected"
	case trace.SizeSet, trace.SizeRemoved:
		if e.ResizedBy != "" {
			return fmt.Sprintf("%s (%s)", sizeLabel(e), escape.Terminal(e.ResizedBy))
		}
		return sizeLabel(e)
	case trace.Deadlock:
		return "deadlock: " + escape.Terminal(e.Client) + " is the victim"
	case trace.SessionEnded:
		return escape.Terminal(e.Client) + " " + e.Outcome.String()
	}
	return ""
}
