//go:build linux

package harness

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/leasekeeper/lkactor/actors/client"
)

// GrowHistory acquires and releases locks until done returns true. Each round adds about 48 KB to
// every member's history. Benchmarks use it to make a member begin a new file or overflow its
// buffer.
func GrowHistory(ctx context.Context, c *client.Client, done func() bool) error {
	session, err := c.NewSession(ctx, "ballast")
	if err != nil {
		return fmt.Errorf("growing the history: %w", err)
	}
	defer session.Close()
	for !done() {
		errs := make([]error, 4)
		var round sync.WaitGroup
		for i := range errs {
			round.Go(func() {
				// Each event has the lock's name, and a control character takes six bytes in JSON.
				lease, err := session.Acquire(ctx, fmt.Sprint("ballast", i, strings.Repeat("\x01", 1000)))
				if err == nil {
					err = lease.Release(ctx)
				}
				errs[i] = err
			})
		}
		round.Wait()
		if err := errors.Join(errs...); err != nil {
			return fmt.Errorf("growing the history: %w", err)
		}
	}
	return nil
}
