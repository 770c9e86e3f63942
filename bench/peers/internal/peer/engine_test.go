package peer

import (
	"testing"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

func TestDurableTokensSurviveRestart(t *testing.T) {
	dir := t.TempDir()
	var last lease.Token
	for range 2 {
		e, err := NewDurable(dir)
		if err != nil {
			t.Fatal(err)
		}
		c, err := e.Open(t.Context(), "L")
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Acquire(t.Context()); err != nil {
			t.Fatal(err)
		}
		token := c.(*sessionClient).lease.Token()
		if token <= last {
			t.Errorf("token = %d, want more than %d", token, last)
		}
		last = token
		if err := e.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
