package hooks

// Package client sets these. Package unsupported documents the ones that it exports.
var (
	Do            any // func(c *Client, ctx context.Context, op, subject string, req *Request) (*Response, error)
	Admin         any // func(*Client, context.Context, func(context.Context, AdminServiceClient) error) error
	MaxTTL        any // func(*Client, context.Context) (time.Duration, error)
	SafeTTL       any // func(*Client) (ttl, latency time.Duration)
	DialAnyMember any // func(context.Context, Config) (*Client, error)
	ClusterStatus any // func(context.Context, Config) (*pb.ClusterStatus, []error, error)
	Detach        any // func(*Session)
	TotalWait     any // func(*Session) time.Duration
	JobLogger     any // func(*slog.Logger) SessionOption
	RecordsOnce   any // Option
	MarkDone      any // func(l *Lease, value string, interrupted bool) error
	NewPlan       any // func(*Client, []Claim) (plan any, err error)
	NextExtension any // func(*Lease) <-chan struct{}
	Expire        any // func(*Lease)
	OnLongWait    any // func(func(lock string, waited time.Duration, resp *AcquireResponse)) Option
)
