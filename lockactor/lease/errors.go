package lease

import "errors"

// The public packages share these errors, so that one check covers the service and every store.
var (
	// ErrStaleToken means that a store has accepted a higher token than that of a write.
	ErrStaleToken = errors.New("stale token")
	// ErrOutcomeUnknown means that a write may have taken effect, or may still do so.
	ErrOutcomeUnknown = errors.New("outcome unknown")
)
