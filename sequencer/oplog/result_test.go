package oplog

import (
	"math"
	"testing"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

func TestAppendResult(t *testing.T) {
	reader := lease.Entry{Lock: "L1", Client: &lease.ClientInfo{Name: "r"}, Token: 1, Deadline: 50}
	reader.Mode = lease.Shared
	writer := lease.Entry{Lock: "L2", Client: &lease.ClientInfo{Name: "w"}}
	for want, result := range map[string]lease.Result{
		`["granted",1,-30]`:                 {Outcome: lease.Granted, Token: 1, ExpiresAt: -30},
		`["granted",9223372036854775807,5]`: {Outcome: lease.Granted, Token: math.MaxInt64, ExpiresAt: 5},
		`["granted",2,103,["bob"]]`: {
			Outcome:   lease.Granted,
			Token:     2,
			ExpiresAt: 103,
			Victims:   []string{"bob"},
		},
		`["queued",1]`:            {Outcome: lease.Queued, Position: 1},
		`["queued",12,["a","b"]]`: {Outcome: lease.Queued, Position: 12, Victims: []string{"a", "b"}},
		`["deadlock",["Y","Z"]]`:  {Outcome: lease.Deadlocked, Victims: []string{"Y", "Z"}},
		`["renewed",3,0]`:         {Outcome: lease.Renewed, Token: 3},
		`"released"`:              {Outcome: lease.Released},
		`"withdrawn"`:             {Outcome: lease.Withdrawn},
		`"ok"`:                    {Outcome: lease.Written},
		`null`:                    {Outcome: lease.Value},
		`"a:rows 1-100"`:          {Outcome: lease.Value, Value: "a:rows 1-100"},
		`"error: invalid ttl"`:    {Outcome: lease.Failed, Code: lease.InvalidTTL},

		`{"holders":[],"queue":[]}`: {Outcome: lease.Inspected},
		`{"holders":[["r","shared",1,50]],"queue":[["w","exclusive"],["w","exclusive"]]}`: {
			Outcome: lease.Inspected, Leases: []lease.Entry{reader}, Queue: []lease.Entry{writer, writer},
		},
		`{"age":null,"holds":[],"waiting":null}`: {Outcome: lease.Reported},
		`{"age":3,"holds":[["L1","shared",1,50]],"waiting":"L2"}`: {
			Outcome: lease.Reported, Age: 3, Leases: []lease.Entry{reader}, Queue: []lease.Entry{writer},
		},
		`{"ops":1,"results":{"granted":1},"aborted":2}`: {
			Outcome: lease.Repeated, Tally: map[string]int{"granted": 1}, Aborted: 2,
		},
		`{"ops":7,"results":{"\"x\"":1,"Z":1,"granted":2,"～":1,"😀":2}}`: { // code-point order
			Outcome: lease.Repeated, Tally: map[string]int{"😀": 2, "～": 1, "granted": 2, "Z": 1, `"x"`: 1},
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
