package client

import "github.com/leasekeeper/lkactor/actors/internal/hooks"

// Packages job and unsupported need more than the public API.
func init() {
	hooks.Do = (*Client).do
	hooks.Admin = (*Client).admin
	hooks.MaxTTL = (*Client).maxTTL
	hooks.SafeTTL = (*Client).safeTTL
	hooks.DialAnyMember = dialAnyMember
	hooks.ClusterStatus = clusterStatus
	hooks.Detach = (*Session).detach
	hooks.TotalWait = (*Session).totalWait
	hooks.JobLogger = jobLogger
	hooks.RecordsOnce = Option(recordsOnce)
	hooks.MarkDone = (*Lease).markDone
	hooks.NewPlan = func(c *Client, claims []Claim) (any, error) { return newPlan(c, claims) }
	hooks.NextExtension = (*Lease).nextExtension
	hooks.Expire = (*Lease).expireNow
	hooks.OnLongWait = onLongWait
}
