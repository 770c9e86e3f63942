package oplog

import (
	"maps"
	"slices"
	"strconv"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// AppendResult appends r to buf as compact JSON, in the form that rule O defines. Equal results
// produce equal bytes.
func AppendResult(buf []byte, r *lease.Result) []byte {
	switch r.Outcome {
	case lease.Granted, lease.Renewed, lease.Queued, lease.Deadlocked:
		return appendDecision(buf, r)
	case lease.Value:
		if r.Value == "" {
			return append(buf, "null"...)
		}
	case lease.Inspected:
		return appendLock(buf, r)
	case lease.Reported:
		return appendClient(buf, r)
	case lease.Repeated:
		return appendTally(buf, r)
	}
	return appendString(buf, r.Label())
}

// appendDecision appends the result of an acquire (D7) or a renew.
func appendDecision(buf []byte, r *lease.Result) []byte {
	buf = append(append(append(buf, `["`...), r.Label()...), '"')
	switch r.Outcome {
	case lease.Granted, lease.Renewed:
		buf = appendInt(append(buf, ','), r.Token)
		buf = appendInt(append(buf, ','), r.ExpiresAt)
	case lease.Queued:
		buf = appendInt(append(buf, ','), r.Position)
	}
	if len(r.Victims) > 0 {
		buf = append(buf, ",["...)
		for i, name := range r.Victims {
			buf = appendString(appendComma(buf, i), name)
		}
		buf = append(buf, ']')
	}
	return append(buf, ']')
}

// appendLock appends the result of inspect.
func appendLock(buf []byte, r *lease.Result) []byte {
	client := func(l *lease.Entry) string { return l.Client.Name }
	buf = appendLeases(append(buf, `{"holders":`...), r.Leases, client)
	buf = appendLeases(append(buf, `,"queue":`...), r.Queue, client)
	return append(buf, '}')
}

// appendClient appends the result of status.
func appendClient(buf []byte, r *lease.Result) []byte {
	if buf = append(buf, `{"age":`...); r.Age == 0 {
		buf = append(buf, "null"...)
	} else {
		buf = appendInt(buf, r.Age)
	}
	buf = appendLeases(append(buf, `,"holds":`...), r.Leases, func(l *lease.Entry) string { return l.Lock })
	if buf = append(buf, `,"waiting":`...); len(r.Queue) == 0 {
		buf = append(buf, "null"...)
	} else {
		buf = appendString(buf, r.Queue[0].Lock)
	}
	return append(buf, '}')
}

// appendLeases appends an array with [name, mode, token, expires_at] for each lease, or
// [name, mode] for each queued request.
func appendLeases(buf []byte, leases []lease.Entry, name func(*lease.Entry) string) []byte {
	buf = append(buf, '[')
	for i := range leases {
		l := &leases[i]
		buf = appendString(append(appendComma(buf, i), '['), name(l))
		if l.Mode == lease.Shared {
			buf = append(buf, `,"shared"`...)
		} else {
			buf = append(buf, `,"exclusive"`...)
		}
		if l.Granted() {
			buf = appendInt(append(buf, ','), l.Token)
			buf = appendInt(append(buf, ','), l.Deadline)
		}
		buf = append(buf, ']')
	}
	return append(buf, ']')
}

// appendTally appends the result of a repeat, with its labels in sorted order (R2).
func appendTally(buf []byte, r *lease.Result) []byte {
	ops := 0
	for _, count := range r.Tally {
		ops += count
	}
	buf = appendInt(append(buf, `{"ops":`...), ops)
	buf = append(buf, `,"results":{`...)
	for i, label := range slices.Sorted(maps.Keys(r.Tally)) {
		buf = appendString(appendComma(buf, i), label)
		buf = appendInt(append(buf, ':'), r.Tally[label])
	}
	buf = append(buf, '}')
	if r.Aborted > 0 {
		buf = appendInt(append(buf, `,"aborted":`...), r.Aborted)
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
		return append(append(append(buf, '"'), s...), '"')
	}
	buf, _ = jsontext.AppendQuote(buf, s) // invalid UTF-8 becomes U+FFFD
	return buf
}

func appendInt[T ~int | ~int64](buf []byte, n T) []byte { return strconv.AppendInt(buf, int64(n), 10) }
