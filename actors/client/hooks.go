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
}
