package fencetest

import (
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// This file checks how a store treats scopes, keys and values: it must keep distinct ones apart,
// and reject invalid ones.

// unusualNames are valid and distinct, but a careless store rejects or confuses some of them.
var unusualNames = []string{
	// Case, padding and C strings.
	"plain", "PLAIN", "plain ", " plain", "plain\n", "plain\x00", "\x00",
	// Quoting and wildcards.
	"'", `"`, "`", `\`, "'; DROP TABLE lkactor_fence; --", "$1", "?", "%s", "%", "_", "*",
	"null", "0", "00", "{}", "<a>", "a=b&c=d", "a\r\nb: c",
	// Paths.
	".", "..", "../plain", "/", "a", "a/", "a/b", "a//b", "a/./b", `a\b`, "-rf", "NUL",
	// Unicode normalization and collation.
	"caf\u00e9", "cafe\u0301", "stra\u00dfe", "strasse", "\u0131", "i", "\u200b", "\ufeff", "\U0010ffff",
	// Names that a store might use for its metadata.
	"token", "fence", ".fence", "lock", "accepted", "scope",
	// Truncation.
	strings.Repeat("n", fence.MaxNameBytes),
	strings.Repeat("n", fence.MaxNameBytes-1) + "m",
	strings.Repeat("\U0001f512", fence.MaxNameBytes/4),
}

// checkUnusualNames checks that scopes and keys are compared byte for byte (O10).
func checkUnusualNames(h *harness) {
	keys := h.newScope(h.open())
	var scopes []scope
	for i, name := range unusualNames {
		keys.wantMissing(name)
		keys.wantAccepted(name, fmt.Sprint(i), 5)

		// Replace the start of a long name with the unique prefix, so that it stays within the
		// limit.
		excess := max(0, len(h.prefix)+len(name)-fence.MaxNameBytes)
		name = strings.ToValidUTF8(name[excess:], "")
		s := scope{harness: h, store: keys.store, name: h.prefix + name}
		s.wantToken(0)
		s.wantAccepted("k", fmt.Sprint(i), 5)
		scopes = append(scopes, s)
	}

	store := h.reopen()
	keys.in(store).wantRejected("k", "stale", 4, 5)
	for i, name := range unusualNames {
		keys.in(store).wantValue(name, fmt.Sprint(i))
		scopes[i].in(store).wantValue("k", fmt.Sprint(i))
		scopes[i].in(store).wantRejected("k", "stale", 4, 5)
	}
}

// checkUnusualValues checks that values are stored byte for byte.
func checkUnusualValues(h *harness) {
	allBytes := make([]byte, 256)
	for i := range allBytes {
		allBytes[i] = byte(i)
	}
	values := []string{"", " padded ", "\r\n", "null", "cafe\u0301", string(allBytes), strings.Repeat(largeValue, 4)}
	s := h.newScope(h.open())
	for i, value := range values {
		s.wantAccepted(fmt.Sprint(i), value, 5)
	}
	s = s.in(h.reopen())
	for i, value := range values {
		s.wantValue(fmt.Sprint(i), value)
	}
}

// checkIndependentScopes checks that scopes share neither tokens nor keys (P3). It also catches a
// store that joins scope and key with a separator, so that ("s", "a/b") collides with ("s/a", "b").
func checkIndependentScopes(h *harness) {
	store := h.open()
	for _, separator := range []string{"", "/", "\x00", ":", ".", "-", "_", "|", ",", " ", "\n", "#"} {
		outer := h.newScope(store)
		inner := scope{harness: h, store: store, name: outer.name + separator + "a"}
		key := "a" + separator + "b"
		outer.wantAccepted(key, "outer", 1000)
		inner.wantMissing(key)
		inner.wantMissing("b")
		inner.wantAccepted("b", "inner", 3)
		inner.wantToken(3)
		outer.wantValue(key, "outer")
		outer.wantRejected("b", "stale", 999, 1000)
	}
}

// checkInvalidArguments checks that invalid names and tokens are rejected without effect (O6).
func checkInvalidArguments(h *harness) {
	s := h.newScope(h.open())
	wantInvalid := func(err error, format string, arg any) {
		if !errors.Is(err, fence.ErrInvalid) {
			h.errorf("%s: got %v, want fence.ErrInvalid", fmt.Sprintf(format, arg), err)
		}
	}
	for _, token := range []fence.Token{0, -1, math.MinInt64, lease.MaxMagnitude + 1, math.MaxInt64} {
		wantInvalid(s.write("k", "v", token), "Write with token %d", token)
	}
	for _, name := range []string{"", "\xff", "\xed\xa0\x80", longKey + "k"} {
		wantInvalid(s.store.Write(h.ctx, name, "k", "v", 1), "Write with scope %.20q", name)
		wantInvalid(s.write(name, "v", 1), "Write with key %.20q", name)
		_, _, err := s.store.Read(h.ctx, name, "k")
		wantInvalid(err, "Read with scope %.20q", name)
		_, _, err = s.store.Read(h.ctx, s.name, name)
		wantInvalid(err, "Read with key %.20q", name)
		_, err = s.store.Accepted(h.ctx, name)
		wantInvalid(err, "Accepted with scope %.20q", name)
	}
	s.wantMissing("k")
	s.wantToken(0)
}
