package versions

import (
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/fence"
)

func TestP6_Expired(t *testing.T) {
	// Tokens 1, 2, 4 and 4 were published at hours 8, 9, 10 and 11. It is now hour 12.
	hour := func(n int64) time.Time { return time.Unix(3600*n, 0) }
	first := New(1)
	second := New(2)
	third := New(4)
	current := New(4)
	history := ParseHistory([]string{
		Record{Sequence: 10, Published: hour(10), Version: third}.Name(),
		Record{Sequence: 11, Published: hour(11), Version: current}.Name(),
		Record{Sequence: 8, Published: hour(8), Version: first}.Name(),
		Record{Sequence: 9, Published: hour(9), Version: second}.Name(),
		"12_0_foreign",
		first,
	})
	for _, c := range []struct {
		name, version string
		token         fence.Token
		keep          int
		grace         time.Duration
		want          bool
	}{
		{"beyond keep", first, 4, 3, 0, true},
		{"within keep", second, 4, 3, 0, false},
		{"grace has passed", first, 4, 1, 3 * time.Hour, true},
		{"grace counts from the successor", first, 4, 1, 3*time.Hour + 1, false},
		{"own superseded version", third, 4, 1, time.Hour, true},
		{"own version within grace", third, 4, 1, time.Hour + 1, false},
		{"own version within keep", third, 4, 2, 0, false},
		{"own current version", current, 4, 0, 0, false},
		{"own upload", New(4), 4, 1, 0, false},
		{"stale pruner", third, 2, 1, 0, false},
		{"current version", current, 9, 0, 0, false},
		{"abandoned", New(3), 4, 9, 2 * time.Hour, true},
		{"abandoned within grace", New(3), 4, 1, 2*time.Hour + 1, false},
		{"upload that can still commit", New(4), 9, 1, 0, false},
		{"foreign name", "1-backup", 4, 1, 0, false},
	} {
		keep := fence.Retention{Keep: c.keep, Grace: c.grace}
		isExpired := history.Expired(c.token, keep, hour(12))
		if got := isExpired(c.version); got != c.want {
			t.Errorf("%s: Expired = %v, want %v", c.name, got, c.want)
		}
	}
}
