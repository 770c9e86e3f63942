package unsupported

import (
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/internal/hooks"
)

// RecordsOnce allows [client.Once] on any acquire. The caller must call [MarkDone].
func RecordsOnce() client.Option { return hooks.RecordsOnce.(client.Option) }

// MarkDone records that the work under l has succeeded for value, unless it was interrupted.
func MarkDone(l *client.Lease, value string, interrupted bool) error {
	return hooks.MarkDone.(func(*client.Lease, string, bool) error)(l, value, interrupted)
}
