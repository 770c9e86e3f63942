package client_test

import (
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
)

func TestInvalidClaimsAcquireNothing(t *testing.T) {
	hold := client.MinHold(time.Minute)
	for want, claims := range map[string][]client.Claim{
		`named twice, as exclusive and as exclusive with NoWait\(\)`: {client.Lock("B"), client.Lock("B", client.NoWait())},
		`MinHold requires an exclusive lock.* is shared`:             {client.Lock("B", client.Shared(), hold)},
		`MinHold requires an exclusive lock, but this claim`:         {client.Lock("B", hold, client.Limit(2))},
	} {
		inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
			s := open(t, c, "a")
			err := run(t.Context(), c, append(claims, client.Lock("A")), nil)
			wantError(t, err, client.ErrInvalidArgument)
			wantMessage(t, err, `^acquire "B": .*`+want)
			wantEqual(t, "first token of A", acquire(t, s, "A").Token(), 1)
		})
	}
}

func TestClaimCopiesItsOptions(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		opts := []client.Option{client.Limit(2)}
		claim := client.Lock("L", opts...)
		opts[0] = client.NoWait()
		g, _ := startWork(t, c, claim)
		wantEqual(t, "scope", g.Lease("L").Scope(), "L#0")
	})
}
