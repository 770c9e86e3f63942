package unsupported

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/internal/hooks"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

// do sends a request that belongs to no session. Error messages start with op and the quoted
// subject, unless that is empty.
func do(ctx context.Context, c *client.Client, op, subject string, req *pb.Request) (*pb.Response, error) {
	type hook = func(*client.Client, context.Context, string, string, *pb.Request) (*pb.Response, error)
	return hooks.Do.(hook)(c, ctx, op, subject, req)
}

// DialAnyMember is like [client.Dial], but settles for a member without a leader. Such a member
// delays its answer, so the next one is preferred if it has a leader.
func DialAnyMember(ctx context.Context, cfg client.Config) (*client.Client, error) {
	return hooks.DialAnyMember.(func(context.Context, client.Config) (*client.Client, error))(ctx, cfg)
}

// ClusterStatus returns one member's view of the cluster, preferring a member that knows a leader.
// Unlike [client.Dial], it succeeds without a quorum. It retries until a member responds or ctx is
// done. It returns an error if the endpoints that respond belong to different clusters. unresolved
// has an error for each endpoint that the DNS kept from responding.
func ClusterStatus(ctx context.Context, cfg client.Config) (view *pb.ClusterStatus, unresolved []error, err error) {
	return hooks.ClusterStatus.(func(context.Context, client.Config) (*pb.ClusterStatus, []error, error))(ctx, cfg)
}

// Admin calls fn with the AdminService of a member that reaches the leader. It requires a dialed
// client. fn should make one RPC, such as a cluster action or a backup, and return its error.
//
// Admin calls fn again only if that RPC certainly had no effect. It returns
// [client.ErrOutcomeUnknown] if the member fails or stops responding during the call.
func Admin(ctx context.Context, c *client.Client, fn func(context.Context, pbconnect.AdminServiceClient) error) error {
	type hook = func(*client.Client, context.Context, func(context.Context, pbconnect.AdminServiceClient) error) error
	return hooks.Admin.(hook)(c, ctx, fn)
}

// MaxTTL returns the user's quota for the TTL of a session. It requires a dialed client.
func MaxTTL(ctx context.Context, c *client.Client) (time.Duration, error) {
	return hooks.MaxTTL.(func(*client.Client, context.Context) (time.Duration, error))(c, ctx)
}

// SafeTTL returns the least TTL with which a job survives the failure of a member, and the latency
// from which that follows. Both are 0 if the service is near.
func SafeTTL(c *client.Client) (ttl, latency time.Duration) {
	return hooks.SafeTTL.(func(*client.Client) (time.Duration, time.Duration))(c)
}

// GetStats returns the totals and the root blockers.
func GetStats(ctx context.Context, c *client.Client) (*pb.GetStatsResponse, error) {
	req := new(pb.GetStatsRequest)
	resp, err := do(ctx, c, "get stats", "", &pb.Request{Op: &pb.Request_GetStats{GetStats: req}})
	return resp.GetGetStats(), err
}

// RefusingLeases returns the current leases that match req and have made an acquire fail with
// [client.ErrLocked]. Those that had been held the longest by then come first.
func RefusingLeases(ctx context.Context, c *client.Client, req *pb.ListProblemsRequest) ([]*pb.RefusingLease, error) {
	resp, err := do(ctx, c, "list problems", req.Lock, &pb.Request{Op: &pb.Request_ListProblems{ListProblems: req}})
	return resp.GetListProblems().GetRefusingLeases(), err
}

// KeepAlive extends a session that was left open by [Detach], possibly in another process, by its
// TTL. If ttl is longer than that, it first becomes the session's TTL. KeepAlive returns the
// session's leases, or [client.ErrSessionNotFound].
func KeepAlive(ctx context.Context, c *client.Client, id string, ttl time.Duration) ([]*pb.Lease, error) {
	req := &pb.KeepAliveRequest{SessionId: id}
	if ttl != 0 {
		req.Ttl = durationpb.New(ttl)
	}
	resp, err := do(ctx, c, "extend session", id, &pb.Request{Op: &pb.Request_KeepAlive{KeepAlive: req}})
	return resp.GetKeepAlive().GetLeases(), err
}

// CloseSession ends a session that was left open by [Detach]. It succeeds if the session has
// already ended. The response cannot tell that from a retry of this call, so only a response with
// Closed says which leases were still held.
func CloseSession(ctx context.Context, c *client.Client, id string) (*pb.CloseSessionResponse, error) {
	req := &pb.CloseSessionRequest{SessionId: id}
	resp, err := do(ctx, c, "close session", id, &pb.Request{Op: &pb.Request_CloseSession{CloseSession: req}})
	return resp.GetCloseSession(), err
}
