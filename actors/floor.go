package actors

import (
	"time"

	"github.com/leasekeeper/lkactor/sequencer/machine"
)

// These are special values for [Config.TokenFloor].
const (
	// AutoTokenFloor is the default. The tokens of new state start above the Unix time in
	// microseconds, so an engine that restarts without its state repeats no token of its
	// predecessor, provided that the clock has not gone back. It does not make two engines exclude
	// each other: both grant the same lock, and only a fenced store rejects the older engine's
	// writes, once the newer one has written.
	//
	// It has no effect once a session has been opened. For new state, the engine refuses it if the
	// clock is before 2026.
	AutoTokenFloor = machine.AutoTokenFloor

	// NoTokenFloor makes the tokens of new state start at 1, which suits only tests. For a server,
	// pass --token-floor 0.
	NoTokenFloor = AutoTokenFloor + 1
)

// tokenFloor returns the setting for the sequencer, to which zero means no floor.
func (c Config) tokenFloor() Token {
	switch {
	case c.TokenFloor == NoTokenFloor:
		return 0
	case c.TokenFloor != 0:
		return c.TokenFloor
	case hasFakeClock():
		return 0 // every bubble begins at the same time, so its clock is no source of tokens
	}
	return AutoTokenFloor
}

// hasFakeClock reports whether the caller is in a testing/synctest bubble, where the time has no
// monotonic reading. An early date would prove nothing, because a machine whose clock is unset
// must get an error, and not token 1.
func hasFakeClock() bool {
	// From this year on, a time.Time has no room for the reading of a real clock either.
	const overflowYear = 2157

	now := time.Now()
	hasMonotonic := now != now.Round(0) //nolint:staticcheck // Equal would ignore the difference
	return !hasMonotonic && now.Year() < overflowYear
}
