package client

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A Claim names a lock and says how to acquire it. [Lock] creates one. It is immutable, so many
// jobs may share it.
type Claim struct {
	lock string
	opts []Option
}

// Lock returns a claim on the named lock, for [Session.AcquireAll] and [Group.AcquireAll]. The
// options apply to this lock only. Without any, the claim is exclusive.
func Lock(name string, opts ...Option) Claim {
	return Claim{lock: name, opts: slices.Clone(opts)}
}

// describe returns the options of c that the service sees, as in "shared with TTL(1m0s)". Two
// claims on a lock make the same request if their descriptions are equal.
func (c Claim) describe() string {
	var o acquireOptions
	for _, opt := range c.opts {
		opt(&o)
	}
	var options []string
	if o.req.Limit > 0 {
		options = append(options, fmt.Sprintf("Limit(%d)", o.req.Limit))
	}
	if o.req.NoWait {
		options = append(options, "NoWait()")
	}
	if o.req.MaxQueue > 0 {
		options = append(options, fmt.Sprintf("MaxQueue(%d)", o.req.MaxQueue))
	}
	if ttl := o.req.Ttl.AsDuration(); ttl != 0 {
		options = append(options, fmt.Sprintf("TTL(%v)", ttl))
	}
	if hold := o.req.MinHold.AsDuration(); hold != 0 {
		options = append(options, fmt.Sprintf("MinHold(%v)", hold))
	}

	mode := "exclusive"
	if o.req.Mode == pb.Mode_MODE_SHARED {
		mode = "shared"
	}
	if len(options) == 0 {
		return mode
	}
	return mode + " with " + strings.Join(options, ", ")
}

// inNameOrder returns a sorted copy of claims that has only the first claim on each lock. It
// returns an error if two claims on a lock differ.
func inNameOrder(claims []Claim) ([]Claim, error) {
	claims = slices.Clone(claims)
	slices.SortStableFunc(claims, func(a, b Claim) int { return cmp.Compare(a.lock, b.lock) })
	for i := 1; i < len(claims); i++ {
		a, b := claims[i-1], claims[i]
		if a.lock == b.lock && a.describe() != b.describe() {
			err := fmt.Errorf("%w: the lock is listed twice, as %s and as %s; list it once",
				ErrInvalidArgument, a.describe(), b.describe())
			return nil, &AcquireError{Lock: a.lock, Err: err}
		}
	}
	return slices.CompactFunc(claims, func(a, b Claim) bool { return a.lock == b.lock }), nil
}
