//go:build !linux && !darwin && !freebsd

package recorder

import "math"

// diskSpace reports unlimited space, so only Config.TotalBytes limits the history.
func diskSpace(string) (free, total int64) { return math.MaxInt64, math.MaxInt64 }
