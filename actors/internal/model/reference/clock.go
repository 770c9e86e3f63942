package reference

import (
	"cmp"
	"slices"
)

// advance moves the clock forward to ts (O4, O11) and expires the leases that are due, earliest
// first (T1, T3).
func (s *Service) advance(ts int64) {
	if !s.started || ts > s.now {
		s.now = ts
		s.started = true
	}
	for len(s.leases) > 0 {
		first := slices.MinFunc(s.leases, func(a, b lease) int {
			return cmp.Compare(a.expiresAt, b.expiresAt)
		})
		if first.expiresAt > s.now {
			return
		}
		s.leases = slices.DeleteFunc(s.leases, func(l lease) bool { return l == first })
		s.promote(first.lock, first.expiresAt)
	}
}
