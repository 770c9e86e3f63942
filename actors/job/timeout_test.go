// Proto.Actor's timer for receive timeouts has a data race.
//go:build !race

package job_test

import (
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"
)

type quietTick struct{}

func (quietTick) NotInfluenceReceiveTimeout() {}

func TestMessageNeedNotInfluenceTheReceiveTimeout(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		began := time.Now()
		var after time.Duration
		p := h.newParent()
		p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
			switch ctx.Message().(type) {
			case *actor.Started:
				ctx.SetReceiveTimeout(5500 * time.Millisecond)
				ctx.Spawn(actor.PropsFromFunc(on[*actor.Started](func(ctx actor.Context) {
					for range 100 {
						time.Sleep(time.Second)
						ctx.Send(ctx.Parent(), quietTick{})
					}
				})))
			case *actor.ReceiveTimeout:
				after = time.Since(began)
				ctx.Stop(ctx.Self())
			}
		})))
		check(t, p.result())
		wantEqual(t, "timeout after", after.Truncate(time.Second), 5*time.Second)
	})
}
