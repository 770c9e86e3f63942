package fencetest

import (
	"strings"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

var (
	longKey = strings.Repeat("k", fence.MaxNameBytes)
	// largeValue exceeds the page size of common databases.
	largeValue = strings.Repeat("0123456789abcdef", 4<<10)
)

// checkStaleTokens checks that a stale write is rejected and changes nothing, whatever its key and
// value (F1).
func checkStaleTokens(h *harness) {
	s := h.newScope(h.open())
	s.wantAccepted("k", "current", 72)
	for _, value := range []string{"", "current", "stale", largeValue} {
		for _, key := range []string{"k", "new", longKey, s.name} {
			s.wantRejected(key, value, 71, 72)
		}
		s.wantToken(72)
		s.wantValue("k", "current")
		for _, key := range []string{"new", longKey, s.name} {
			s.wantMissing(key)
		}
	}
	s.wantAccepted("k", "next", 72)
}

// checkTokenRange checks that tokens are compared and persisted as 64-bit integers.
func checkTokenRange(h *harness) {
	for _, pair := range [][2]fence.Token{
		{1, 2},
		{9, 10},                 // fails if compared as text
		{1<<31 - 1, 1 << 31},    // fails if stored as an int32
		{1<<32 - 1, 1 << 32},    // fails if stored as a uint32
		{1 << 53, 1<<53 + 1},    // fails if stored as a float64
		{1, lease.MaxMagnitude}, // the largest possible gap
		{lease.MaxMagnitude - 1, lease.MaxMagnitude},
	} {
		low := pair[0]
		high := pair[1]
		s := h.newScope(h.open())
		s.wantToken(0)
		s.wantAccepted("k", "low", low)
		s.wantAccepted("k", "high", high)
		s.wantRejected("k", "stale", low, high)

		s = s.in(h.reopen())
		s.wantToken(high)
		s.wantRejected("k", "stale", low, high)
		s.wantValue("k", "high")
	}
}

// checkEqualTokens checks that a holder can overwrite its values (P4), and that doing so does not
// affect an equal value under another key.
func checkEqualTokens(h *harness) {
	s := h.newScope(h.open())
	s.wantMissing("k")
	s.wantAccepted("other", "a long value", 71)
	for _, value := range []string{"a long value", "short", "short", ""} {
		s.wantAccepted("k", value, 71)
		s.wantValue("k", value)
	}
	s.wantValue("other", "a long value")
	s.wantToken(71)
}

// checkRecordedTokens checks that every accepted write records its token, even one that does not
// change the value.
func checkRecordedTokens(h *harness) {
	s := h.newScope(h.open())
	token := fence.Token(1)
	s.wantAccepted("k", "same", token)
	for _, value := range []string{"same", "", largeValue} {
		for _, key := range []string{"k", "new", longKey, s.name} {
			token++
			s.wantAccepted(key, value, token)
			s.wantToken(token)
			s.wantRejected("k", "stale", token-1, token)
			s.wantValue(key, value)
		}
	}
}

// checkPausedWriter checks that one write by a successor in another process fences out the old
// holder on every key of the scope.
func checkPausedWriter(h *harness) {
	a := h.newScope(h.open())
	b := a.in(h.open())
	a.wantAccepted("part-1", "a", 71)
	a.wantAccepted("part-2", "a", 71)
	b.wantAccepted("part-1", "b", 72)
	for _, key := range []string{"part-1", "part-2", "part-3"} {
		a.wantRejected(key, "stale", 71, 72)
	}
	a.wantToken(72)
	a.wantValue("part-1", "b")
	b.wantValue("part-2", "a")
	b.wantMissing("part-3")
}
