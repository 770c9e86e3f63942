package hooks

// Package client sets these. Package unsupported documents the ones that it exports.
var (
	Do            any // func(c *Client, ctx context.Context, op, subject string, req *Request) (*Response, error)
	Admin         any // func(*Client, context.Context, func(context.Context, AdminServiceClient) error) error
	MaxTTL        any // func(*Client, context.Context) (time.Duration, error)
	SafeTTL       any // func(*Client) (ttl, latency time.Duration)
	DialAnyMember any // func(context.Context, Config) (*Client, error)
	ClusterStatus any // func(context.Context, Config) (*pb.ClusterStatus, []error, error)
)
