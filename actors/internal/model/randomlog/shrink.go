package randomlog

import "slices"

// maxPaired is the longest log for which Shrink tries removing every pair of entries.
const maxPaired = 48

// Shrink returns a subsequence of log that still fails, but passes if any one entry is removed (or
// any two, if it is short). If log does not fail, Shrink returns a copy of it. The fails function
// must be deterministic.
func Shrink[T any](log []T, fails func(log []T) bool) []T {
	log = slices.Clone(log)
	if !fails(log) {
		return log
	}
	for size := max(1, len(log)/2); size > 1; size /= 2 {
		log, _ = withoutRuns(log, size, fails)
	}
	for smaller := true; smaller; {
		log, smaller = withoutRuns(log, 1, fails)
		if !smaller && len(log) <= maxPaired {
			log, smaller = withoutPair(log, fails)
		}
	}
	return log
}

// withoutRuns removes every sequence of size consecutive entries that the failure does not need. It
// reports whether it removed any.
func withoutRuns[T any](log []T, size int, fails func([]T) bool) (rest []T, smaller bool) {
	for from := 0; from < len(log); {
		to := min(from+size, len(log))
		rest := slices.Concat(log[:from], log[to:])
		if fails(rest) {
			log = rest
			smaller = true
		} else {
			from += size
		}
	}
	return log, smaller
}

// withoutPair removes two entries that can only be removed together, such as an acquire and its
// release.
func withoutPair[T any](log []T, fails func([]T) bool) (rest []T, smaller bool) {
	for j := range log {
		for i := range j {
			rest := slices.Concat(log[:i], log[i+1:j], log[j+1:])
			if fails(rest) {
				return rest, true
			}
		}
	}
	return log, false
}
