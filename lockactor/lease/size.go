package lease

// A Size is the number of slots that an admin has stored for a semaphore. It replaces the limit of
// every request that has one, so that a pool can be raised as well as lowered without changing its
// jobs (N16).
//
// A Size is immutable, so actors share it. A nil *Size means that none is stored, and is a valid
// receiver.
type Size struct {
	Slots uint32 // 0 pauses the semaphore
	User  string // who stored it
	Since Instant
}

// Limit returns the limit in force for a request that names the given one, which must not be zero.
// The result is zero during a pause.
func (s *Size) Limit(named uint32) uint32 {
	if s == nil {
		return named
	}
	return s.Slots
}

// Paused reports whether the size is stored and zero.
func (s *Size) Paused() bool { return s != nil && s.Slots == 0 }

// Pauses reports whether a pause keeps a request with options o from being granted. It does not
// apply to a request without a limit, but even an exclusive request waits behind the paused
// requests that are ahead of it in the queue (Q1).
func (s *Size) Pauses(o *Options) bool { return s.Paused() && o.Limit != 0 }
