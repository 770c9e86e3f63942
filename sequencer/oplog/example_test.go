package oplog_test

import (
	"fmt"
	"strings"

	"github.com/leasekeeper/lkactor/sequencer/oplog"
	"github.com/leasekeeper/lkactor/sequencer/plain"
)

func ExampleDecoder() {
	const text = `["acquire", 0, "etl-a", "exports/daily", 30]
["acquire", 5, "etl-b", "exports/daily", 0]
["release", 9 "etl-a", "exports/daily"]`
	decoder := oplog.NewDecoder(strings.NewReader(text), "audit.log", oplog.Lines)
	ops := make([]plain.Operation, 100)
	for {
		n, err := decoder.Read(ops)
		if err != nil { // io.EOF at the end of a complete log
			fmt.Println(err)
			break
		}
		for _, op := range ops[:n] {
			if op.Kind == plain.Invalid {
				fmt.Println("invalid:", op.Reason)
			} else {
				fmt.Println(op.Kind, op.Client, op.Lock)
			}
		}
	}
	// Output:
	// acquire etl-a exports/daily
	// invalid: the ttl 0 is not between 1 and 86400 (O7)
	// audit.log:3:15: expected valid JSON, found '"'; check for a typo, or a missing or extra comma, quote or bracket
}

func ExampleAppendResult() {
	for _, result := range []plain.Result{
		{Outcome: plain.Granted, Token: 1, ExpiresAt: 30},
		{Outcome: plain.Failed, Code: plain.NotHolder},
	} {
		fmt.Printf("%s\n", oplog.AppendResult(nil, &result))
	}
	// Output:
	// ["granted",1,30]
	// "error: not holder"
}
