package oplog

import (
	"math"
	"testing"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/plain"
)

func TestAppendResult(t *testing.T) {
	reader := lease.Entry{Lock: "L1", Client: &lease.ClientInfo{Name: "r"}, Token: 1, Deadline: 50,
		Mode: lease.Shared}
	writer := lease.Entry{Lock: "L2", Client: &lease.ClientInfo{Name: "w"}}
	for want, result := range map[string]plain.Result{
		`["granted",1,-30]`:                 {Outcome: plain.Granted, Token: 1, ExpiresAt: -30},
		`["granted",9223372036854775807,5]`: {Outcome: plain.Granted, Token: math.MaxInt64, ExpiresAt: 5},
		`["granted",2,103,["bob"]]`: {
			Outcome:   plain.Granted,
			Token:     2,
			ExpiresAt: 103,
			Victims:   []string{"bob"},
		},
		`["queued",1]`:            {Outcome: plain.Queued, Position: 1},
		`["queued",12,["a","b"]]`: {Outcome: plain.Queued, Position: 12, Victims: []string{"a", "b"}},
		`["deadlock",["Y","Z"]]`:  {Outcome: plain.Deadlocked, Victims: []string{"Y", "Z"}},
		`["renewed",3,0]`:         {Outcome: plain.Renewed, Token: 3},
		`"released"`:              {Outcome: plain.Released},
		`"withdrawn"`:             {Outcome: plain.Withdrawn},
		`"ok"`:                    {Outcome: plain.Written},
		`null`:                    {Outcome: plain.Value},
		`"a:rows 1-100"`:          {Outcome: plain.Value, Value: "a:rows 1-100"},
		`"error: invalid ttl"`:    {Outcome: plain.Failed, Code: plain.InvalidTTL},

		`{"holders":[],"queue":[]}`: {Outcome: plain.Inspected},
		`{"holders":[["r","shared",1,50]],"queue":[["w","exclusive"],["w","exclusive"]]}`: {
			Outcome: plain.Inspected, Leases: []lease.Entry{reader}, Queue: []lease.Entry{writer, writer},
		},
		`{"age":null,"holds":[],"waiting":null}`: {Outcome: plain.Reported},
		`{"age":3,"holds":[["L1","shared",1,50]],"waiting":"L2"}`: {
			Outcome: plain.Reported, Age: 3, Leases: []lease.Entry{reader}, Queue: []lease.Entry{writer},
		},
		`{"ops":1,"results":{"granted":1},"aborted":2}`: {
			Outcome: plain.Repeated, Tally: map[string]int{"granted": 1}, Aborted: 2,
		},
		`{"ops":7,"results":{"\"x\"":1,"Z":1,"granted":2,"～":1,"😀":2}}`: { // code-point order
			Outcome: plain.Repeated, Tally: map[string]int{"😀": 2, "～": 1, "granted": 2, "Z": 1, `"x"`: 1},
		},
	} {
		if got := string(AppendResult(nil, &result)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestO10_MinimalEscaping(t *testing.T) {
	for text, want := range map[string]string{
		"plain":            `"plain"`,
		`a"b\c/d`:          `"a\"b\\c/d"`,
		"\x00\x01\x1f\x7f": "\"\\u0000\\u0001\\u001f\x7f\"",
		"\b\t\n\f\r":       `"\b\t\n\f\r"`,
		"<a>&amp;":         `"<a>&amp;"`,
		"\u2028\u2029":     "\"\u2028\u2029\"",
		"é 😀 \ufffd":       "\"é 😀 \ufffd\"",
		"\xffx":            "\"\ufffdx\"",
	} {
		if got := string(appendString(nil, text)); got != want {
			t.Errorf("appendString(%q) = %s, want %s", text, got, want)
		}
	}
}
