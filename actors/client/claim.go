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

// Lock returns a claim on the named lock, for [Client.WithLocks] and [Group.AcquireAll]. The
// options apply to this lock only. Without any, the claim is exclusive.
func Lock(name string, opts ...Option) Claim {
	return Claim{lock: name, opts: slices.Clone(opts)}
}

func (c Claim) options() *acquireOptions {
	o := new(acquireOptions)
	for _, opt := range c.opts {
		opt(o)
	}
	return o
}

// describe returns the request of c as text, such as "shared with TTL(1m0s)". Two claims on a lock
// make the same request if their descriptions are equal.
func (c Claim) describe() string {
	o := c.options()
	req := &o.req
	var options []string
	if req.Limit > 0 {
		options = append(options, fmt.Sprintf("Limit(%d)", req.Limit))
	}
	if req.NoWait {
		options = append(options, "NoWait()")
	}
	if req.MaxQueue > 0 {
		options = append(options, fmt.Sprintf("MaxQueue(%d)", req.MaxQueue))
	}
	if ttl := req.Ttl.AsDuration(); ttl != 0 {
		options = append(options, fmt.Sprintf("TTL(%v)", ttl))
	}
	if hold := req.MinHold.AsDuration(); hold != 0 {
		options = append(options, fmt.Sprintf("MinHold(%v)", hold))
	}
	if o.hasLatest {
		options = append(options, fmt.Sprintf("Latest(%d)", req.Latest))
	}
	if o.hasOnce {
		options = append(options, fmt.Sprintf("Once(%q)", req.Once))
	}

	mode := "exclusive"
	if req.Mode == pb.Mode_MODE_SHARED {
		mode = "shared"
	}
	if len(options) == 0 {
		return mode
	}
	return mode + " with " + strings.Join(options, ", ")
}

// inNameOrder returns a sorted copy of claims that has only the first claim on each lock. It
// returns an error if two claims on a lock differ, or if the options of a claim are invalid.
func inNameOrder(claims []Claim) ([]Claim, error) {
	for _, c := range claims {
		if err := c.options().check(); err != nil {
			return nil, invalidClaim(c.lock, err)
		}
	}
	claims = slices.Clone(claims)
	slices.SortStableFunc(claims, func(a, b Claim) int { return cmp.Compare(a.lock, b.lock) })
	for i := 1; i < len(claims); i++ {
		a, b := claims[i-1], claims[i]
		if a.lock == b.lock && a.describe() != b.describe() {
			err := fmt.Errorf("%w: the lock is named twice, as %s and as %s; keep one of them",
				ErrInvalidArgument, a.describe(), b.describe())
			return nil, &AcquireError{Lock: a.lock, Err: err}
		}
	}
	return slices.CompactFunc(claims, func(a, b Claim) bool { return a.lock == b.lock }), nil
}
