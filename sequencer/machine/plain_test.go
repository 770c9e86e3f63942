package machine

import (
	"testing"

	"github.com/leasekeeper/lkactor/sequencer/plain"
)

// Client a's lease expires, client b takes over, and a's late write is rejected.
func TestPlainLogFencesStaleWriter(t *testing.T) {
	m := NewPlain()
	do := func(op plain.Operation, want string) (result plain.Result) {
		t.Helper()
		op.Lock = "L"
		op.Key = "k"
		m.Do(&op, &result)
		if result.Label() != want {
			t.Fatalf("%+v: got %q, want %q", op, result.Label(), want)
		}
		return result
	}
	do(plain.Operation{Kind: plain.Acquire, Client: "a", TTL: 30e9}, "granted")
	do(plain.Operation{Kind: plain.Acquire, Client: "b", TTL: 20e9}, "queued")
	r := do(plain.Operation{Kind: plain.Inspect}, "other")
	heldByA := len(r.Leases) == 1 && r.Leases[0].Client.Name == "a"
	awaitedByB := len(r.Queue) == 1 && r.Queue[0].Client.Name == "b"
	if !heldByA || !awaitedByB {
		t.Errorf("got holders %+v and queue %+v, want a and b", r.Leases, r.Queue)
	}

	do(plain.Operation{Kind: plain.Renew, At: 30e9, Client: "a", TTL: 30e9}, "error: not holder")
	r = do(plain.Operation{Kind: plain.Status, Client: "b"}, "other")
	tookOver := len(r.Leases) == 1 && r.Leases[0].Token == 2 && r.Leases[0].Deadline == 50e9
	if r.Age != 2 || !tookOver {
		t.Errorf("got age %d and leases %+v, want age 2 and token 2 until 50 s", r.Age, r.Leases)
	}
	do(plain.Operation{Kind: plain.Write, Value: "new", Token: 2}, "ok")
	do(plain.Operation{Kind: plain.Write, Value: "old", Token: 1}, "error: stale token")
	do(plain.Operation{Kind: plain.Read}, "new")
}
