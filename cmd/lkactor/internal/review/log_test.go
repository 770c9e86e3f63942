package review

import (
	"fmt"
	"math/rand/v2"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// randomLog makes a log in which a few clients fight over a few locks: queues, rings,
// lapses, renewals in time and too late, writes with old and new tokens.
func randomLog(rng *rand.Rand) []lease.Operation {
	clients, locks := 2+rng.IntN(5), 1+rng.IntN(4)
	var ops []lease.Operation
	now := int64(rng.IntN(100))
	for range 20 + rng.IntN(120) {
		now += int64([]int{0, 0, 0, 1, 1, 2, 5}[rng.IntN(7)])
		op := lease.Operation{
			At: lease.Instant(now), Client: fmt.Sprint("c", rng.IntN(clients)), Lock: fmt.Sprint("L", rng.IntN(locks)),
			TTL: lease.Duration(int64(1 + rng.IntN(40))),
		}
		switch dice := rng.IntN(20); {
		case dice < 9:
			op.Kind, op.Mode = lease.Acquire, lease.Mode(max(0, rng.IntN(4)-2))
		case dice < 11:
			op.Kind = lease.Renew
		case dice < 13:
			op.Kind, op.TTL = lease.Release, 0
		case dice < 15:
			op = lease.Operation{Kind: lease.Inspect, At: op.At, Lock: op.Lock}
		case dice < 17:
			op = lease.Operation{Kind: lease.Status, At: op.At, Client: op.Client}
		case dice < 19:
			op = lease.Operation{Kind: lease.Write, At: op.At, Lock: op.Lock, Key: "k", Value: fmt.Sprint("v", now), Token: lease.Token(1 + rng.IntN(6))}
		default:
			op = lease.Operation{Kind: lease.Read, At: op.At, Lock: op.Lock, Key: "k"}
		}
		ops = append(ops, op)
	}
	return ops
}
