//go:build linux

package harness

import (
	"context"
	"fmt"
	"strings"

	"github.com/leasekeeper/lkactor/actors/client"
)

// GrowHistory acquires and releases a lock until done returns true. Each round adds about 48 KB to
// every member's history.
func GrowHistory(ctx context.Context, c *client.Client, done func() bool) error {
	// Each event has the session's metadata, and a control character takes six bytes in JSON.
	padding := client.Metadata(map[string]string{"padding": strings.Repeat("\x01", 3900)})
	session, err := c.NewSession(ctx, "ballast", padding)
	if err != nil {
		return fmt.Errorf("growing the history: %w", err)
	}
	defer session.Close()
	for !done() {
		lease, err := session.Acquire(ctx, "ballast")
		if err == nil {
			err = lease.Release(ctx)
		}
		if err != nil {
			return fmt.Errorf("growing the history: %w", err)
		}
	}
	return nil
}
