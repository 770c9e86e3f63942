package timeline

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
)

// A layout is a finished chart.
type layout struct {
	Title   string   `json:"title"`
	Scope   string   `json:"scope"`
	Wall    bool     `json:"wall"`  // times are Unix times
	Zones   []zone   `json:"zones"` // for Unix times, oldest first
	From    float64  `json:"from"`
	To      float64  `json:"to"`
	Lanes   []*lane  `json:"lanes"`   // the service, if it has a lane, and the locks, most waiting first
	Symbols []symbol `json:"symbols"` // those in use

	location *time.Location // for Unix times
}

// A zone is a period in which the time zone has one name and offset.
type zone struct {
	From   float64 `json:"from"`
	Name   string  `json:"name"`
	Offset int     `json:"offset"` // in seconds east of UTC
}

// zonesOf returns the zones of location between two Unix times.
func zonesOf(location *time.Location, from, to float64) (zones []zone) {
	for t := time.Unix(int64(from), 0).In(location); !t.IsZero() && float64(t.Unix()) <= to; _, t = t.ZoneBounds() {
		name, offset := t.Zone()
		zones = append(zones, zone{From: float64(t.Unix()), Name: name, Offset: offset})
	}
	return zones
}

// layout closes the open bars and assigns rows.
func (c *Chart) layout() (*layout, error) {
	for _, b := range c.open {
		c.lane(b.lock).Bars = append(c.lane(b.lock).Bars, b)
	}
	clear(c.open)

	c.Start = cmp.Or(c.Start, c.summary.First)
	c.End = cmp.Or(c.End, c.summary.Last)
	scope := c.summary.Scope()
	if c.summary.Events == 0 && c.Start.Seconds() > c.End.Seconds() {
		scope = fmt.Sprintf("no events since %s", c.Start) // an idle server records nothing
	} else if c.summary.Events == 0 {
		scope = fmt.Sprintf("no events from %s to %s", c.Start, c.End)
	}
	out := &layout{
		Title: escape.Message(c.Title),
		Scope: strings.TrimSuffix(scope+"; "+c.Note, "; "),
		Wall:  c.Start.IsWall(),
	}
	out.From, out.To = c.span()
	service := c.serviceLane(out)
	if len(c.lanes) == 0 && service.Bars == nil {
		return nil, ErrEmpty
	}

	used := map[trace.Kind]bool{trace.Granted: true}
	if service.Bars != nil || service.Markers != nil {
		out.Lanes = append(out.Lanes, service)
		used[trace.Stalled] = service.Bars != nil
		used[trace.LeaderChanged] = service.Markers != nil
	}
	if out.Wall {
		out.location = c.Start.Wall.Location()
		out.Zones = zonesOf(out.location, min(out.From, out.To), max(out.From, out.To))
	}
	for _, lock := range c.locksByWaiting(out.From) {
		l := c.lanes[lock]
		l.Bars = append(l.Bars, c.sizeBars(lock, out)...)
		l.assignRows()
		out.Lanes = append(out.Lanes, l)
		for _, b := range l.Bars {
			switch {
			case b.Wait:
				used[trace.Queued] = true
			case b.Shared:
				used[sharedLease] = true
			case b.Size:
				used[storedSize] = true
			}
		}
		for _, m := range l.Markers {
			used[m.Kind] = true
		}
	}
	out.Symbols = slices.DeleteFunc(slices.Clone(symbols), func(s symbol) bool {
		return !used[s.Kind]
	})
	return out, nil
}

// span returns the times between which the locks' events and bars lie, and cuts off the bars that
// are still open at the end.
func (c *Chart) span() (from, to float64) {
	from = cmp.Or(c.summary.First, c.Start).Seconds()
	to = cmp.Or(c.summary.Last, c.Start).Seconds()
	// The span extends a little beyond the last event, so that the newest bars are visible.
	margin := math.Abs(to-from) / 8
	if margin == 0 {
		// Adding 1 to a very large timestamp would be lost to rounding.
		margin = max(1, math.Abs(to)/1e12)
	}
	to += margin

	end := max(to, c.End.Seconds())
	for _, l := range c.lanes {
		for _, b := range l.Bars {
			b.To = min(b.To, end)
			from = min(from, max(b.From, c.Start.Seconds()))
			to = max(to, b.To)
		}
	}
	return from, to
}

// locksByWaiting returns the locks that have a lane, ordered by their total waiting time since
// from, and then by name. A large chart thus opens on the locks that mattered.
func (c *Chart) locksByWaiting(from float64) []string {
	waited := make(map[string]float64)
	for lock, l := range c.lanes {
		for _, b := range l.Bars {
			if b.Wait {
				waited[lock] += b.To - max(b.From, from)
			}
		}
	}
	return slices.SortedFunc(maps.Keys(c.lanes), func(a, b string) int {
		return cmp.Or(cmp.Compare(waited[b], waited[a]), cmp.Compare(a, b))
	})
}

// serviceLane returns the lane for the outages that begin by c.End. It extends the period of out to
// show them in full, because an outage may begin before the expiry that it causes and end after it.
func (c *Chart) serviceLane(out *layout) *lane {
	l := &lane{Name: "(service)", Rows: 1}
	first := out.From
	for _, e := range c.outages {
		from := cmp.Or(e.Since, e.At).Seconds()
		to := e.At.Seconds()
		// A history begins with an election, which may be long before the first event.
		isEarlyElection := to < first && !e.Since.Valid
		if isEarlyElection || from > c.End.Seconds() {
			continue
		}
		out.From = min(out.From, from)
		out.To = max(out.To, to+(to-from)/8)
		text := describe(e)
		if e.Since.Valid {
			l.Bars = append(l.Bars, &bar{Label: "outage", Outage: true, From: from, To: to, Events: []string{text}})
		}
		if e.Kind == trace.LeaderChanged {
			l.Markers = append(l.Markers, &marker{Kind: e.Kind, At: to, Text: text})
		}
	}
	return l
}

// assignRows puts each bar in the first row that is free, and each marker on its bar.
func (l *lane) assignRows() {
	slices.SortStableFunc(l.Bars, func(a, b *bar) int {
		return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To), cmp.Compare(a.Client, b.Client))
	})
	stack := func(belongs func(*bar) bool, firstRow int) int {
		var ends []float64 // of the last bar in each row
		for _, b := range l.Bars {
			if !belongs(b) {
				continue
			}
			row := slices.IndexFunc(ends, func(end float64) bool { return end <= b.From })
			if row < 0 {
				row = len(ends)
				ends = append(ends, 0)
			}
			b.Row = firstRow + row
			ends[row] = b.To
		}
		return len(ends)
	}

	l.Rows = stack(func(b *bar) bool { return b.Size }, 0)
	l.Rows += max(stack(func(b *bar) bool { return !b.Size && !b.Wait }, l.Rows), 1)
	l.Rows += stack(func(b *bar) bool { return b.Wait }, l.Rows)
	for _, m := range l.Markers {
		m.Row = l.Rows
		if m.bar != nil {
			m.Row = m.bar.Row
		}
	}
}
