//go:build !unix

package server

import "math"

// openFileLimit returns how many file descriptors the process may have open.
func openFileLimit() uint64 { return math.MaxUint64 }
