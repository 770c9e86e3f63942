package incident

import (
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
)

func TestParseTime(t *testing.T) {
	now := time.Date(2026, 3, 2, 9, 0, 0, 0, time.FixedZone("", 3600))
	for _, test := range []struct{ start, text, want string }{
		{"", "03:12", "2026-03-02T03:12:00.000+01:00"},
		{"", "3:12:05.25", "2026-03-02T03:12:05.250+01:00"},
		{"", "23:00", "2026-03-01T23:00:00.000+01:00"},
		{"23:00", "02:00", "2026-03-02T02:00:00.000+01:00"},
		{"08:00", "10:00", "2026-03-02T10:00:00.000+01:00"},
		{"2026-02-01 22:00", "23:00", "2026-02-01T23:00:00.000+01:00"},
		{"", "2h", "2026-03-02T07:00:00.000+01:00"},
		{"", "1h30m ago", "2026-03-02T07:30:00.000+01:00"},
		{"", "2d", "2026-02-28T09:00:00.000+01:00"},
		{"", "2026-03-01", "2026-03-01T00:00:00.000+01:00"},
		{"", "2026-03-01T03:12:00.5Z", "2026-03-01T04:12:00.500+01:00"},
		{"", "30", "30"},
		{"", "25:00", "-"},
		{"", "+1h", "-"},
	} {
		start, _ := parseTime(test.start, now, trace.Time{})
		got, err := parseTime(test.text, now, start)
		wantErr := test.want == "-"
		if got.String() != test.want || (err != nil) != wantErr {
			t.Errorf("%q from %q = %s, %v; want %s", test.text, test.start, got, err, test.want)
		}
	}
}
