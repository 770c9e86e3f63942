//go:build !unix

package server

import "math"

// openFileLimit returns the maximum value, because no limit is known on this system.
func openFileLimit() uint64 { return math.MaxUint64 }
