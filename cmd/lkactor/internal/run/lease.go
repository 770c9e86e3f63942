package run

import (
	"fmt"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// A Lease is an element of LKACTOR_LEASES.
type Lease struct {
	Lock   string      `json:"lock"`
	Token  lease.Token `json:"token,string"`
	Slot   *int        `json:"slot,omitempty"`
	Shared bool        `json:"shared,omitempty"`
}

// Scope returns the fencing scope of the lease (P3, N11).
func (l Lease) Scope() string {
	if l.Slot != nil {
		return fmt.Sprintf("%s#%d", l.Lock, *l.Slot)
	}
	return l.Lock
}
