package incident

import (
	"cmp"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

var (
	clockLayouts = []string{"15:04", "15:04:05"}
	dateLayouts  = []string{
		time.RFC3339, "2006-01-02T15:04Z07:00", "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly,
	}
)

// parseTime parses the value of --at, --from or --to. An empty text is an unset time. A time of day
// means its first occurrence from start on if start is set, and otherwise its latest up to now.
// Times without a zone are in that of now. An integer is a timestamp in a plain log, which has no
// wall-clock times.
func parseTime(text string, now time.Time, start trace.Time) (trace.Time, error) {
	if text == "" {
		return trace.Time{}, nil
	}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return trace.Time{Instant: lease.Instant(n), Valid: true}, nil
	}
	wall, ok := parseWallTime(text, now, start)
	if !ok {
		return trace.Time{}, errors.New(`must be a time such as 03:12, "2026-03-01 03:12" or 2026-03-01T03:12:00Z, ` +
			"an age such as 2h, or a timestamp of a plain log")
	}
	return trace.Time{Wall: wall.In(now.Location()), Valid: true}, nil
}

// parseEnd is like parseTime, but a date without a time means the end of that day.
func parseEnd(text string, now time.Time, start trace.Time) (trace.Time, error) {
	day, err := time.ParseInLocation(time.DateOnly, text, now.Location())
	if err != nil {
		return parseTime(text, now, start)
	}
	return trace.Time{Wall: day.AddDate(0, 0, 1).Add(-time.Nanosecond), Valid: true}, nil
}

func parseWallTime(text string, now time.Time, start trace.Time) (time.Time, bool) {
	if text == "now" {
		return now, true
	}
	if age, ok := parseAge(strings.TrimSuffix(text, " ago")); ok {
		return now.Add(-age), true
	}
	dateTime := strings.Replace(text, " ", "T", 1)
	for _, layout := range dateLayouts {
		t, err := time.ParseInLocation(layout, dateTime, now.Location())
		if err == nil {
			return t, true
		}
	}
	for _, layout := range clockLayouts {
		clock, err := time.Parse(layout, text)
		if err != nil {
			continue
		}
		on := func(day time.Time, offset int) time.Time {
			return time.Date(day.Year(), day.Month(), day.Day()+offset,
				clock.Hour(), clock.Minute(), clock.Second(), clock.Nanosecond(), day.Location())
		}
		switch {
		case start.IsWall() && on(start.Wall, 0).Before(start.Wall):
			return on(start.Wall, 1), true
		case start.IsWall():
			return on(start.Wall, 0), true
		case on(now, 0).After(now):
			return on(now, -1), true
		}
		return on(now, 0), true
	}
	return time.Time{}, false
}

// parseAge is like time.ParseDuration, but also accepts whole days and ignores a minus sign. It
// rejects a plus sign, which suggests a time in the future.
func parseAge(text string) (time.Duration, bool) {
	if strings.HasPrefix(text, "+") {
		return 0, false
	}
	if number, ok := strings.CutSuffix(text, "d"); ok {
		days, err := strconv.ParseInt(number, 10, 16)
		return (time.Duration(days) * 24 * time.Hour).Abs(), err == nil
	}
	age, err := time.ParseDuration(text)
	return age.Abs(), err == nil
}

// isBefore and isAfter compare the time of an event with a limit. Both are false if the limit is
// unset.
func isBefore(t, limit trace.Time) bool { return limit.Valid && compare(t, limit) < 0 }
func isAfter(t, limit trace.Time) bool  { return limit.Valid && compare(t, limit) > 0 }

func compare(t, limit trace.Time) int {
	if limit.IsWall() {
		// Times are printed in milliseconds, and a printed time must select its own event.
		return t.Wall.Truncate(time.Millisecond).Compare(limit.Wall.Truncate(time.Millisecond))
	}
	return cmp.Compare(t.Instant, limit.Instant)
}
