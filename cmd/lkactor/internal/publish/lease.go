package publish

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/run"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// jobLeases returns the leases in the environment; there is at least one. A program that holds a
// lease through a client library sets only LKACTOR_SCOPE and LKACTOR_TOKEN.
func jobLeases() ([]run.Lease, error) {
	list := os.Getenv("LKACTOR_LEASES")
	scope := os.Getenv("LKACTOR_SCOPE")
	token := os.Getenv("LKACTOR_TOKEN")
	if list == "" {
		n, err := strconv.ParseInt(token, 10, 64)
		if err != nil || scope == "" {
			return nil, cli.Exitf(cli.ExitUsage, "publish needs a lease: run it inside 'lkactor run --lock NAME', "+
				"source the output of 'lkactor acquire', or set LKACTOR_SCOPE and LKACTOR_TOKEN")
		}
		return []run.Lease{{Lock: scope, Token: lease.Token(n)}}, nil
	}

	var leases []run.Lease
	err := json.Unmarshal([]byte(list), &leases)
	if err != nil || len(leases) == 0 {
		return nil, cli.Exitf(cli.ExitUsage, "LKACTOR_LEASES is invalid; leave it as 'lkactor run' sets it")
	}
	scopeDiffers := scope != "" && scope != leases[0].Scope()
	tokenDiffers := token != "" && token != fmt.Sprint(leases[0].Token)
	if scopeDiffers || tokenDiffers {
		return nil, cli.Exitf(cli.ExitUsage, "LKACTOR_SCOPE or LKACTOR_TOKEN contradicts LKACTOR_LEASES; "+
			"unset LKACTOR_LEASES to publish under another lease")
	}
	return leases, nil
}

// publishingLease returns the job's lease on lock, or its only lease if lock is empty.
func publishingLease(lock string) (run.Lease, error) {
	leases, err := jobLeases()
	if err != nil {
		return run.Lease{}, err
	}
	var names []string
	for _, l := range leases {
		names = append(names, l.Lock)
	}
	if lock == "" {
		if len(names) > 1 {
			return run.Lease{}, cli.Exitf(cli.ExitUsage,
				"the job holds several locks %q; choose one with --lock", names)
		}
		lock = names[0]
	}
	i := slices.Index(names, lock)
	if i < 0 {
		return run.Lease{}, cli.Exitf(cli.ExitUsage, "--lock %q is not among the job's locks %q", lock, names)
	}
	if leases[i].Shared && leases[i].Slot == nil {
		return run.Lease{}, cli.Exitf(cli.ExitUsage, "cannot publish under a shared lease on %q, which does not "+
			"exclude other writers; run the job without --shared, or with --limit", lock)
	}
	return leases[i], nil
}
