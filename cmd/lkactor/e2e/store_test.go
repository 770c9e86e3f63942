//go:build linux

package e2e

import (
	"testing"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
)

func TestReadsOfHoldersLeaveNoDeletionInTheHistory(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	server, address := sh.serve("--data data")
	hold := func() (*client.Client, *client.Lease) {
		c := dial(t, client.Config{Endpoints: []string{address}})
		s, err := c.NewSession(t.Context(), "job", client.SessionTTL(longTTL))
		check(t, err)
		l, err := s.Acquire(t.Context(), "a")
		check(t, err)
		return c, l
	}
	frozen, stale := hold()
	_, err := admin.New(frozen).Revoke(t.Context(), "a", stale.Token(), true)
	check(t, err)
	next, l := hold()
	for _, c := range []*client.Client{next, frozen} { // accepted, and then rejected
		_, _, err := c.Read(t.Context(), "a", "counter")
		check(t, err)
	}
	check(t, next.Write(t.Context(), "a", "counter", "1", l.Token()))
	check(t, next.Close())
	_ = frozen.Close()
	server.stop()
	sh.run("gzip -dcf data/history/* | grep -o 'WRITE_[A-Z]*'", 0, "^WRITE_ACCEPTED\n$")
}
