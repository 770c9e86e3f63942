package oplog

import (
	"maps"
	"slices"
	"strconv"

	"encoding/json/jsontext"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/plain"
)

// AppendResult appends r to buf as compact JSON, in the form that section O of the rules defines.
// Equal results produce equal bytes.
func AppendResult(buf []byte, r *plain.Result) []byte {
	switch r.Outcome {
	case plain.Granted, plain.Renewed, plain.Queued, plain.Deadlocked:
		return appendDecision(buf, r)
	case plain.Value:
		if r.Value == "" {
			return append(buf, "null"...)
		}
		return appendString(buf, r.Value)
	case plain.Inspected:
		return appendLock(buf, r)
	case plain.Reported:
		return appendClient(buf, r)
	case plain.Repeated:
		return appendTally(buf, r)
	}
	return appendString(buf, r.Label())
}

// appendDecision appends the result of an acquire (D7) or a renew.
func appendDecision(buf []byte, r *plain.Result) []byte {
	buf = append(buf, `["`...)
	buf = append(buf, r.Label()...)
	buf = append(buf, '"')
	switch r.Outcome {
	case plain.Granted, plain.Renewed:
		buf = append(buf, ',')
		buf = appendInt(buf, r.Token)
		buf = append(buf, ',')
		buf = appendInt(buf, r.ExpiresAt)
	case plain.Queued:
		buf = append(buf, ',')
		buf = appendInt(buf, r.Position)
	}
	if len(r.Victims) > 0 {
		buf = append(buf, ",["...)
		for i, name := range r.Victims {
			buf = appendComma(buf, i)
			buf = appendString(buf, name)
		}
		buf = append(buf, ']')
	}
	return append(buf, ']')
}

// appendLock appends the result of inspect.
func appendLock(buf []byte, r *plain.Result) []byte {
	client := func(e *lease.Entry) string { return e.Client.Name }
	buf = append(buf, `{"holders":`...)
	buf = appendEntries(buf, r.Leases, client)
	buf = append(buf, `,"queue":`...)
	buf = appendEntries(buf, r.Queue, client)
	return append(buf, '}')
}

// appendClient appends the result of status.
func appendClient(buf []byte, r *plain.Result) []byte {
	buf = append(buf, `{"age":`...)
	if r.Age == 0 {
		buf = append(buf, "null"...)
	} else {
		buf = appendInt(buf, r.Age)
	}
	buf = append(buf, `,"holds":`...)
	buf = appendEntries(buf, r.Leases, func(e *lease.Entry) string { return e.Lock })
	buf = append(buf, `,"waiting":`...)
	if len(r.Queue) == 0 {
		buf = append(buf, "null"...)
	} else {
		buf = appendString(buf, r.Queue[0].Lock)
	}
	return append(buf, '}')
}

// appendEntries appends an array with [name, mode, token, expires_at] for each lease, or
// [name, mode] for each queued request.
func appendEntries(buf []byte, entries []lease.Entry, name func(*lease.Entry) string) []byte {
	buf = append(buf, '[')
	for i := range entries {
		e := &entries[i]
		buf = appendComma(buf, i)
		buf = append(buf, '[')
		buf = appendString(buf, name(e))
		if e.Mode == lease.Shared {
			buf = append(buf, `,"shared"`...)
		} else {
			buf = append(buf, `,"exclusive"`...)
		}
		if e.Granted() {
			buf = append(buf, ',')
			buf = appendInt(buf, e.Token)
			buf = append(buf, ',')
			buf = appendInt(buf, e.Deadline)
		}
		buf = append(buf, ']')
	}
	return append(buf, ']')
}

// appendTally appends the result of a repeat, with its labels in sorted order (R2).
func appendTally(buf []byte, r *plain.Result) []byte {
	ops := 0
	for _, count := range r.Tally {
		ops += count
	}
	buf = append(buf, `{"ops":`...)
	buf = appendInt(buf, ops)
	buf = append(buf, `,"results":{`...)
	for i, label := range slices.Sorted(maps.Keys(r.Tally)) {
		buf = appendComma(buf, i)
		buf = appendString(buf, label)
		buf = append(buf, ':')
		buf = appendInt(buf, r.Tally[label])
	}
	buf = append(buf, '}')
	if r.Aborted > 0 {
		buf = append(buf, `,"aborted":`...)
		buf = appendInt(buf, r.Aborted)
	}
	return append(buf, '}')
}

// appendComma appends the separator that precedes element i.
func appendComma(buf []byte, i int) []byte {
	if i > 0 {
		return append(buf, ',')
	}
	return buf
}

// appendString appends s as a JSON string, escaping only what JSON requires.
func appendString(buf []byte, s string) []byte {
	if isVerbatim(s) {
		buf = append(buf, '"')
		buf = append(buf, s...)
		return append(buf, '"')
	}
	buf, _ = jsontext.AppendQuote(buf, s) // invalid UTF-8 becomes U+FFFD
	return buf
}

func appendInt[T ~int | ~int64](buf []byte, n T) []byte { return strconv.AppendInt(buf, int64(n), 10) }
