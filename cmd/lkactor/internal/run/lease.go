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

// This file reads a job's leases from the environment that "lkactor run" or "acquire" has set.
// LKACTOR_LEASES lists them as JSON, and refers to files if the list is too long for a variable.

const leasesVariable = "LKACTOR_LEASES"

// maxNamesInError limits the locks that an error lists.
const maxNamesInError = 10

// A Lease is an entry of LKACTOR_LEASES.
type Lease struct {
	Lock   string      `json:"lock,omitempty"`
	Token  lease.Token `json:"token,string,omitempty"`
	Slot   *int        `json:"slot,omitempty"`
	Shared bool        `json:"shared,omitempty"`
	// Session is set for a lease of lkactor acquire, whose variables stay in the shell after a
	// release.
	Session string `json:"session,omitempty"`
	// File replaces all fields but Session in an entry that stands for the list in that file.
	File string `json:"file,omitempty"`
}

// Scope returns the name under which a store must compare the lease's token (P3). Each slot of a
// semaphore has its own, because holders of different slots must not fence each other out (N11).
func (l Lease) Scope() string {
	if l.Slot != nil {
		return fmt.Sprintf("%s#%d", l.Lock, *l.Slot)
	}
	return l.Lock
}

// inheritedEntries returns the list that the environment describes, if any. A program that holds a
// lease through a client library sets only LKACTOR_SCOPE and LKACTOR_TOKEN.
func inheritedEntries() ([]Lease, error) {
	list := os.Getenv(leasesVariable)
	if list == "" {
		scope := os.Getenv("LKACTOR_SCOPE")
		token, err := strconv.ParseInt(os.Getenv("LKACTOR_TOKEN"), 10, 64)
		if err != nil || scope == "" {
			return nil, nil
		}
		return []Lease{{Lock: scope, Token: lease.Token(token)}}, nil
	}
	var entries []Lease
	err := json.Unmarshal([]byte(list), &entries)
	if err != nil || len(entries) == 0 {
		return nil, cli.Exitf(cli.ExitUsage, "LKACTOR_LEASES is invalid; leave it as 'lkactor run' sets it")
	}
	return entries, nil
}

// expand replaces the files among entries by their leases, and keeps one lease on each lock. A file
// that cannot be read stays in the list, so that another lease cannot pass for the job's only one.
func expand(entries []Lease) []Lease {
	var leases []Lease
	for _, entry := range entries {
		if entry.File != "" {
			if inFile, err := readLeaseFile(entry.File); err == nil {
				leases = append(leases, inFile...)
				continue
			}
		}
		leases = append(leases, entry)
	}
	// If a shell has sourced two leases on one lock, the first entry is the one that it sourced last.
	listed := make(map[string]bool)
	return slices.DeleteFunc(leases, func(l Lease) bool {
		repeated := listed[l.Lock] && l.File == ""
		listed[l.Lock] = true
		return repeated
	})
}

func readLeaseFile(path string) ([]Lease, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var leases []Lease
	err = json.Unmarshal(data, &leases)
	return leases, err
}

// JobLease returns the lease on lock that the environment describes, or its only lease if lock is
// empty.
func JobLease(lock string) (Lease, error) {
	entries, err := inheritedEntries()
	if err != nil {
		return Lease{}, err
	}
	leases := expand(entries)
	if len(leases) == 0 {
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
	for _, l := range leases {
		matches := l.Lock == lock || lock == "" && len(leases) == 1
		if matches && l.File == "" {
			return l, nil
		}
	}
	for _, l := range leases {
		if l.File != "" {
			return Lease{}, cli.Exitf(cli.ExitUsage, "cannot read the leases in %s, which LKACTOR_LEASES names\n"+
				"That file exists until the locks are released, and only for the user and machine that acquired them.", l.File)
		}
	}
	if lock == "" {
		return Lease{}, cli.Exitf(cli.ExitUsage, "the job holds several locks %s; choose one with --lock", lockNames(leases))
	}
	return Lease{}, cli.Exitf(cli.ExitUsage, "--lock %q is not among the job's locks %s", lock, lockNames(leases))
}

// lockNames returns the names of the first locks, for an error.
func lockNames(leases []Lease) string {
	var names []string
	for _, l := range leases[:min(len(leases), maxNamesInError)] {
		names = append(names, l.Lock)
	}
	if more := len(leases) - len(names); more > 0 {
		return fmt.Sprintf("%q and %d more", names, more)
	}
	return fmt.Sprintf("%q", names)
}
