package command

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// A jobLease is an element of LKACTOR_LEASES.
type jobLease struct {
	Lock   string      `json:"lock"`
	Token  lease.Token `json:"token,string"`
	Slot   *int        `json:"slot,omitempty"`
	Shared bool        `json:"shared,omitempty"`
}

// scope returns the fencing scope of the lease (P3, N11).
func (l jobLease) scope() string {
	if l.Slot != nil {
		return fmt.Sprintf("%s#%d", l.Lock, *l.Slot)
	}
	return l.Lock
}

// jobLeases returns the leases in the environment; there is at least one. A program that holds a
// lease through a client library sets only LKACTOR_SCOPE and LKACTOR_TOKEN.
func jobLeases() ([]jobLease, error) {
	list, scope, token := os.Getenv("LKACTOR_LEASES"), os.Getenv("LKACTOR_SCOPE"), os.Getenv("LKACTOR_TOKEN")
	if list == "" {
		n, err := strconv.ParseInt(token, 10, 64)
		if err != nil || scope == "" {
			return nil, exitf(ExitUsage, "publish needs a lease: run it inside 'lkactor run --lock NAME', "+
				"or set LKACTOR_SCOPE and LKACTOR_TOKEN")
		}
		return []jobLease{{Lock: scope, Token: lease.Token(n)}}, nil
	}
	var leases []jobLease
	if json.Unmarshal([]byte(list), &leases) != nil || len(leases) == 0 {
		return nil, exitf(ExitUsage, "LKACTOR_LEASES is invalid; leave it as 'lkactor run' sets it")
	}
	if scope != "" && scope != leases[0].scope() || token != "" && token != fmt.Sprint(leases[0].Token) {
		return nil, exitf(ExitUsage, "LKACTOR_SCOPE or LKACTOR_TOKEN contradicts LKACTOR_LEASES; "+
			"unset LKACTOR_LEASES to publish under another lease")
	}
	return leases, nil
}

// publishingLease returns the job's lease on lock, or its only lease if lock is empty.
func publishingLease(lock string) (jobLease, error) {
	leases, err := jobLeases()
	if err != nil {
		return jobLease{}, err
	}
	var names []string
	for _, l := range leases {
		names = append(names, l.Lock)
	}
	if lock == "" {
		if len(names) > 1 {
			return jobLease{}, exitf(ExitUsage, "the job holds several locks %q; choose one with --lock", names)
		}
		lock = names[0]
	}
	i := slices.Index(names, lock)
	if i < 0 {
		return jobLease{}, exitf(ExitUsage, "--lock %q is not among the job's locks %q", lock, names)
	}
	if leases[i].Shared && leases[i].Slot == nil {
		return jobLease{}, exitf(ExitUsage, "cannot publish under a shared lease on %q, which does not exclude "+
			"other writers; run the job without --shared, or with --limit", lock)
	}
	return leases[i], nil
}
