package wording

import (
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// An engine that was down from 12:00:10 to 13:00:00.
func TestE2_TimesOfDayAfterAnOutage(t *testing.T) {
	const second = lease.Instant(time.Second)
	noon := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	c := NewClock(noon)
	c.Set(0, noon)
	c.Set(10*second, noon.Add(time.Hour))
	c.Set(20*second, noon.Add(time.Hour+10*time.Second))
	for at, want := range map[lease.Instant]string{
		-second: "2026-03-01T11:59:59Z", 9 * second: "2026-03-01T12:00:09Z", 10 * second: "2026-03-01T13:00:00Z", 35 * second: "2026-03-01T13:00:25Z",
	} {
		if got := c.Time(at).Format(time.RFC3339); got != want {
			t.Errorf("%d is %s, want %s", at, got, want)
		}
	}
}
