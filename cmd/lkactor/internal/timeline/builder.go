package timeline

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/leasekeeper/lkactor/actors/story"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/wording"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// MostEvents is how many events a chart holds at most: a browser takes some seconds to open that many.
const MostEvents = 300_000

var (
	errTooMany = fmt.Errorf("more than %d events for one timeline; choose a part with --lock, --client, --from and --to", MostEvents)

	// ErrNothing is the answer for a chart that nothing is on.
	ErrNothing = errors.New("nothing to draw: the log has no event of a lock that fits what was chosen")
)

// Builder makes a chart of events. It is for one goroutine. Make one with [NewBuilder].
type Builder struct {
	chart Chart

	told  int            // events so far
	begun bool           // an event was in the part of the log that is drawn
	open  map[claim]*Bar // the bar of each lease and request there is now
}

// claim is what a client has of a lock: one lease or one request (C1).
type claim struct{ lock, client string }

// NewBuilder begins a chart of a log with that clock.
func NewBuilder(clock *wording.Clock) *Builder {
	return &Builder{chart: Chart{clock: clock}, open: map[claim]*Bar{}}
}

// Add takes the next event of the log, in the order in which they are told. Only those that are chosen are drawn; of a
// client and a lock choose all or none. Of what happened before the part that is drawn, only leases and waits that reach
// into it are shown.
func (b *Builder) Add(e *story.Event, chosen, before bool) error {
	if e.At == lease.MinInstant {
		return nil // the clock has not been set
	}
	if !before {
		b.chart.Last = max(e.Noticed, b.chart.Last)
		if !b.begun {
			b.begun, b.chart.From, b.chart.Last = true, e.At, e.Noticed
		}
	}
	if !chosen || e.Lock == "" && e.Kind != story.Differs {
		return nil // a question about a client, or the end of a repeat
	}
	b.told++
	event := &Event{
		At: e.At, When: b.chart.clock.Instant(e.At) + " · " + wording.Place(e.Place), Sign: signOf(e), Trouble: e.Trouble(),
		Text: b.chart.clock.Told(e), Label: label(e), Bar: -1, number: b.told, lock: e.Lock, client: e.Client,
	}
	if e.Owner != "" { // a write names no client, and is that of its token's owner
		event.client = e.Owner
	}
	if e.Kind == story.Deadlock {
		event.Cycle = wording.Cycle(e.Deadlock)
		for _, w := range slices.Concat(e.Deadlock.Cycle, story.OtherCycle(e.Deadlock)) {
			event.locks = append(event.locks, w.Lock)
		}
	}
	if !before {
		b.chart.Events = append(b.chart.Events, event)
	}
	b.follow(e, event, before)
	if len(b.chart.Events) > MostEvents {
		return errTooMany
	}
	return nil
}

// follow begins, changes and ends bars.
func (b *Builder) follow(e *story.Event, event *Event, before bool) {
	c := claim{e.Lock, e.Client}
	switch e.Kind {
	case story.Queued, story.Granted:
		if e.FromQueue {
			b.end(c, event, before)
		}
		b.open[c] = &Bar{
			Wait: e.Kind == story.Queued, Shared: e.Mode == lease.Shared, Token: e.Token, From: e.At, To: e.Until, Open: true,
			lock: e.Lock, client: e.Client, events: []*Event{event},
		}
	case story.Renewed, story.Revoked:
		bar := b.open[c]
		bar.To = e.Until
		if !before {
			bar.events = append(bar.events, event)
		}
	case story.Lapsed, story.Released, story.Withdrawn:
		b.end(c, event, before)
	}
}

// end ends the bar of what a client has of a lock. One that was over before the part that is drawn is forgotten.
func (b *Builder) end(c claim, event *Event, before bool) {
	bar := b.open[c]
	delete(b.open, c)
	if !before {
		bar.To, bar.Open, bar.events = event.At, false, append(bar.events, event)
		b.chart.Bars = append(b.chart.Bars, bar)
	}
}

// Chart gives the chart of the events so far. The builder cannot be used any more. The error is [ErrNothing].
func (b *Builder) Chart(title string) (*Chart, error) {
	c := &b.chart
	if len(c.Events) == 0 {
		return nil, ErrNothing
	}
	c.Title = escape.Message(title)
	for _, bar := range b.open {
		if bar.Wait || bar.To == lease.Never {
			bar.To = c.Last
		}
		c.Bars = append(c.Bars, bar)
	}
	slices.SortFunc(c.Bars, func(a, b *Bar) int { return a.events[0].number - b.events[0].number })
	c.frame()
	c.number()
	c.stack()
	c.About = fmt.Sprintf("%s, %s, %s; from %s to %s", wording.Many(len(c.Lanes), "lock"), wording.Many(len(c.Clients), "client"),
		wording.Many(len(c.Events), "event"), c.clock.Instant(c.From), c.clock.Instant(c.Last))
	if !c.clock.Live() {
		c.About += ", in seconds"
		return c, nil
	}
	for _, m := range c.clock.Marks() {
		c.Times = append(c.Times, Time{m.At, unix(m.Time)})
	}
	return c, nil
}

// frame says where the chart ends. Leases that go on have a fifth of it at most: one of a day would leave no room for what
// happened within a minute.
func (c *Chart) frame() {
	c.To = c.Last
	room := lease.Instant(max(uint64(c.Last)-uint64(c.From), 5) / 5)
	for _, bar := range c.Bars {
		if bar.Open && c.Last+room > c.Last { // else it is behind the last instant there is
			c.To = max(c.To, min(bar.To, c.Last+room))
		}
	}
}

// number replaces names by indexes, and adds the events of bars that began before the chart does.
func (c *Chart) number() {
	for _, bar := range c.Bars {
		if first := bar.events[0]; first.At < c.From {
			c.Events = append(c.Events, first)
		}
	}
	slices.SortFunc(c.Events, func(a, b *Event) int { return a.number - b.number })
	c.Events = slices.Compact(c.Events)
	lanes, clients := map[string]int{}, map[string]int{"": -1}
	for _, e := range c.Events {
		lanes[e.lock] = 0
		for _, lock := range e.locks {
			lanes[lock] = 0
		}
		if _, known := clients[e.client]; !known {
			clients[e.client] = len(c.Clients)
			light, dark := colours(len(c.Clients))
			c.Clients = append(c.Clients, Client{escape.Terminal(e.client), light, dark})
		}
	}
	for i, lock := range slices.Sorted(maps.Keys(lanes)) {
		lanes[lock] = i
		name := "(no lock)"
		if lock != "" {
			name = escape.Terminal(lock)
		}
		c.Lanes = append(c.Lanes, name)
	}
	at := map[*Event]int{}
	for i, e := range c.Events {
		at[e], e.Lane, e.Client = i, lanes[e.lock], clients[e.client]
		for _, lock := range e.locks {
			e.Lanes = append(e.Lanes, lanes[lock])
		}
	}
	for i, bar := range c.Bars {
		bar.Lane, bar.Client = lanes[bar.lock], clients[bar.client]
		for _, e := range bar.events {
			e.Bar = i // of a hand-over this is the lease, which comes after the wait
			bar.Events = append(bar.Events, at[e])
		}
	}
}

// stack gives each bar the first row of its lane that is free.
func (c *Chart) stack() {
	type part struct {
		lane int
		wait bool
	}
	until := map[part][]lease.Instant{} // of each row: when it is free again
	for _, bar := range c.Bars {
		p := part{bar.Lane, bar.Wait}
		rows := until[p]
		bar.Row = slices.IndexFunc(rows, func(free lease.Instant) bool { return free <= bar.From })
		if bar.Row < 0 {
			bar.Row, rows = len(rows), append(rows, 0)
		}
		if rows[bar.Row] = bar.To; bar.Open {
			rows[bar.Row] = lease.Never
		}
		until[p] = rows
	}
}

// label says in a few words what a picture says beside the sign of an event.
func label(e *story.Event) string {
	of := ""
	if e.Owner != "" { // else nobody was granted the token
		of = " of " + escape.Terminal(e.Owner)
	}
	switch e.Kind {
	case story.Wrote:
		return fmt.Sprintf("write%s (token %d)", of, e.Token)
	case story.Refused:
		return fmt.Sprintf("late write%s refused: token %d is older than %d", of, e.Token, e.Newer.Token)
	case story.Deadlock:
		return "deadlock: " + escape.Terminal(e.Client) + " is aborted"
	case story.Differs:
		return "production answered " + wording.Answer(e.Recorded)
	}
	return ""
}
