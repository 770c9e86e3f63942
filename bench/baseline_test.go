package bench_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

const (
	// requestTimeout is the timeout of the baseline's futures.
	requestTimeout = time.Minute
	// opsPerTurn is how many cycles BenchmarkOverhead runs on one side before it switches.
	opsPerTurn = 2000
)

func timeTurn(b *testing.B, run load) time.Duration {
	start := time.Now()
	if err := run(opsPerTurn); err != nil {
		b.Fatal(err)
	}
	return time.Since(start)
}

func TestBaselineLoad(t *testing.T) {
	run := baselineLoad(t, 64)
	if err := run(1000); err != nil {
		t.Error(err)
	}
}

// The second actor of the baseline answers a ping with a pong for the same caller.
type (
	ping struct{ caller int }
	pong struct{ caller int }
)

func baselineLoad(tb testing.TB, callers int) load {
	root := systemtest.New(tb).Root
	responder := root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
		if msg, ok := ctx.Message().(*ping); ok {
			ctx.Respond(&pong{msg.caller})
		}
	}))
	forwarder := root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
		msg, ok := ctx.Message().(*ping)
		if !ok {
			return
		}
		response, err := ctx.RequestFuture(responder, msg, requestTimeout).Result()
		if err != nil {
			response = err
		}
		ctx.Respond(response)
	}))
	tb.Cleanup(func() {
		root.Stop(forwarder)
		root.Stop(responder)
	})

	cycle := func(caller int) error {
		for range 2 {
			response, err := root.RequestFuture(forwarder, &ping{caller}, requestTimeout).Result()
			if err != nil {
				return err
			}
			if msg, ok := response.(*pong); !ok || msg.caller != caller {
				return fmt.Errorf("caller %d got the response %v", caller, response)
			}
		}
		return nil
	}
	return func(n int) error { return share(n, callers, cycle) }
}
