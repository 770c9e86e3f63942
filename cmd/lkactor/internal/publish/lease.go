package publish

import (
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/run"
)

// publishingLease returns the job's lease on lock, or its only lease if lock is empty. It refuses a
// shared lease, whose holders would write at the same time. A semaphore's lease is accepted,
// because the tokens of each slot are compared separately.
func publishingLease(lock string) (run.Lease, error) {
	l, err := run.JobLease(lock)
	if err != nil {
		return run.Lease{}, err
	}
	if l.Shared && l.Slot == nil {
		return run.Lease{}, cli.Exitf(cli.ExitUsage, "cannot publish under a shared lease on %q, which does not "+
			"exclude other writers; hold it with --lock or --semaphore instead of --shared-lock", l.Lock)
	}
	return l, nil
}
