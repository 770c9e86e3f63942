package wording

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// Clock writes the instants of one log: as UTC times of day where the log is live, else as
// the log has them, in whole seconds. Nil is the clock of plain logs.
type Clock struct {
	marks []Mark
	day   string // of the latest Instant
}

// Mark says what time of day it was at an instant (E2). From there on times of day are
// counted from it: the clock of an engine stands still while the engine is down.
type Mark struct {
	At   lease.Instant
	Time time.Time
}

// NewClock returns the clock of a history file whose instant 0 is at epoch.
func NewClock(epoch time.Time) *Clock { return &Clock{marks: []Mark{{0, epoch}}} }

// Set records the wall-clock time of a tick (E2). Call it before applying the tick.
func (c *Clock) Set(at lease.Instant, wall time.Time) {
	if c.Time(at).Equal(wall) {
		return
	}
	last := c.marks[len(c.marks)-1]
	if at <= last.At || last.Time.Unix() == 0 { // the first file of a cluster has no epoch yet
		c.marks = c.marks[:len(c.marks)-1]
	}
	c.marks = append(c.marks, Mark{max(at, last.At), wall.UTC()})
}

// Live tells whether instants are times of day.
func (c *Clock) Live() bool { return c != nil }

// Marks gives what the clock goes by, in order; there is at least one if it is Live.
func (c *Clock) Marks() []Mark { return c.marks }

// Time gives the time of day of an instant, in UTC; only of a clock that is Live.
func (c *Clock) Time(at lease.Instant) time.Time {
	i, found := slices.BinarySearchFunc(c.marks, at, func(m Mark, at lease.Instant) int { return cmp.Compare(m.At, at) })
	if !found {
		i = max(i-1, 0)
	}
	return c.marks[i].Time.Add(time.Duration(at - c.marks[i].At)).UTC()
}

// Instant writes an instant.
func (c *Clock) Instant(at lease.Instant) string {
	switch {
	case at == lease.MinInstant:
		return "-" // the clock has not been set
	case c == nil:
		return strconv.FormatInt(int64(at), 10)
	}
	t := c.Time(at)
	c.day = t.Format(time.DateOnly)
	return t.Format(time.RFC3339Nano)
}

// Short writes an instant for the sentence behind an Instant: to the millisecond, and with the date only if that is another one.
func (c *Clock) Short(at lease.Instant) string {
	if c != nil && at == lease.Never {
		return "its session ends"
	}
	if c == nil || at == lease.MinInstant {
		return c.Instant(at)
	}
	t := c.Time(at)
	if t.Format(time.DateOnly) != c.day {
		return t.Format("2006-01-02 15:04:05.999")
	}
	return t.Format("15:04:05.999")
}

// Span writes how long it is from one instant to another.
func (c *Clock) Span(from, to lease.Instant) string {
	if c == nil {
		return fmt.Sprintf("%d s", uint64(to)-uint64(from)) // two instants may be 2^63 apart
	}
	return time.Duration(to - from).String()
}

// width is how many columns instants take at least in lines of text.
func (c *Clock) width() int {
	if c == nil {
		return 6
	}
	return len("2006-01-02T15:04:05Z")
}
