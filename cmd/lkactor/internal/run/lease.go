package run

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// A Lease is an element of LKACTOR_LEASES.
type Lease struct {
	Lock   string      `json:"lock"`
	Token  lease.Token `json:"token,string"`
	Slot   *int        `json:"slot,omitempty"`
	Shared bool        `json:"shared,omitempty"`
	// Session is set for a lease of lkactor acquire, whose variables stay in the shell after a
	// release.
	Session string `json:"session,omitempty"`
}

// Scope returns the fencing scope of the lease (P3, N11).
func (l Lease) Scope() string {
	if l.Slot != nil {
		return fmt.Sprintf("%s#%d", l.Lock, *l.Slot)
	}
	return l.Lock
}

// inheritedLeases returns the leases that the environment describes, if any. A program that holds a
// lease through a client library sets only LKACTOR_SCOPE and LKACTOR_TOKEN.
func inheritedLeases() ([]Lease, error) {
	list := os.Getenv("LKACTOR_LEASES")
	if list == "" {
		scope := os.Getenv("LKACTOR_SCOPE")
		token, err := strconv.ParseInt(os.Getenv("LKACTOR_TOKEN"), 10, 64)
		if err != nil || scope == "" {
			return nil, nil
		}
		return []Lease{{Lock: scope, Token: lease.Token(token)}}, nil
	}
	var leases []Lease
	err := json.Unmarshal([]byte(list), &leases)
	if err != nil || len(leases) == 0 {
		return nil, cli.Exitf(cli.ExitUsage, "LKACTOR_LEASES is invalid; leave it as 'lkactor run' sets it")
	}
	// If a shell has sourced two leases on one lock, the first entry is the one that it sourced last.
	listed := make(map[string]bool)
	return slices.DeleteFunc(leases, func(l Lease) bool {
		repeated := listed[l.Lock]
		listed[l.Lock] = true
		return repeated
	}), nil
}

// JobLease returns the lease on lock that the environment describes, or its only lease if lock is
// empty.
func JobLease(lock string) (Lease, error) {
	leases, err := inheritedLeases()
	if err != nil {
		return Lease{}, err
	}
	if leases == nil {
		return Lease{}, cli.Exitf(cli.ExitUsage, "this command needs a lease: run it inside 'lkactor run --lock "+
			"NAME', source the output of 'lkactor acquire', or set LKACTOR_SCOPE and LKACTOR_TOKEN")
	}

	l, err := findLease(leases, lock)
	if err != nil {
		return Lease{}, err
	}
	scope := os.Getenv("LKACTOR_SCOPE")
	token := os.Getenv("LKACTOR_TOKEN")
	scopeDiffers := scope != "" && scope != l.Scope()
	tokenDiffers := token != "" && token != fmt.Sprint(l.Token)
	if scopeDiffers || tokenDiffers {
		return Lease{}, cli.Exitf(cli.ExitUsage, "LKACTOR_SCOPE or LKACTOR_TOKEN contradicts LKACTOR_LEASES; "+
			"unset LKACTOR_LEASES to use another lease")
	}
	return l, nil
}

func findLease(leases []Lease, lock string) (Lease, error) {
	var names []string
	for _, l := range leases {
		names = append(names, l.Lock)
	}
	if lock == "" {
		if len(names) > 1 {
			return Lease{}, cli.Exitf(cli.ExitUsage, "the job holds several locks %q; choose one with --lock", names)
		}
		return leases[0], nil
	}
	i := slices.Index(names, lock)
	if i < 0 {
		return Lease{}, cli.Exitf(cli.ExitUsage, "--lock %q is not among the job's locks %q", lock, names)
	}
	return leases[i], nil
}
