package transport

import (
	"context"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"

	"github.com/leasekeeper/lkactor/actors/internal/timing"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

// This file makes the RPCs that have no form in pb.Request, such as cluster actions and backups.
// Most are not idempotent, so each goes to a single member that has just been seen to work.

// Admin calls fn with the AdminService of a member that reaches the leader. It requires a dialed
// client. fn should make one RPC, such as a cluster action or a backup, and return its error.
//
// Admin calls fn again only if that RPC certainly had no effect. It returns [ErrOutcomeUnknown] if
// the member fails or stops responding during the call.
func (c *Client) Admin(ctx context.Context, fn func(context.Context, pbconnect.AdminServiceClient) error) error {
	return c.callMember(ctx, func(ctx context.Context, member *conn) error {
		return fn(ctx, pbconnect.NewAdminServiceClient(member, member.url, clientOptions()))
	})
}

// GetUser describes the authenticated user. It requires a dialed client.
func (c *Client) GetUser(ctx context.Context) (*pb.GetUserResponse, error) {
	var user *pb.GetUserResponse
	getUser := func(ctx context.Context, member *conn) (err error) {
		user, err = invoke[pb.GetUserResponse](ctx, member, pbconnect.LockServiceGetUserProcedure, &pb.GetUserRequest{})
		return err
	}
	for attempt := 1; ; attempt++ {
		err := c.callMember(ctx, getUser)
		if err == nil {
			return user, nil
		}
		retry := errors.Is(err, ErrOutcomeUnknown) || isOverload(err)
		if !retry || !timing.Sleep(ctx, backoff(attempt)) {
			return nil, err
		}
	}
}

// callMember makes an RPC that has no form in pb.Request. It calls fn again only if the RPC
// certainly had no effect.
func (c *Client) callMember(ctx context.Context, fn func(context.Context, *conn) error) error {
	if c.network == nil {
		return fmt.Errorf("%w: this call requires a client from Dial", ErrInvalidArgument)
	}
	ctx, stop := timing.WithCancelOf(ctx, c.ctx)
	defer stop()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	for attempt := 1; ; attempt++ {
		conn, err := c.verifiedConn(ctx)
		if err != nil {
			return err
		}
		sent := time.Now()
		err = conn.admin(ctx, fn)
		_, fromRPC := errors.AsType[*connect.Error](err)
		if !fromRPC {
			return err
		}
		err = rpcError(err)
		if !needsFailover(err) {
			return err
		}

		c.network.report(conn, sent, err)
		if ReasonOf(err) == pb.Reason_REASON_OUTCOME_UNKNOWN || isClientRejected(err) {
			return err
		}
		if !hadNoEffect(err) {
			return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
		}
		if !timing.Sleep(ctx, backoff(attempt)) {
			return fmt.Errorf("%w (last attempt: %v)", timing.ContextError(ctx), err)
		}
	}
}

// admin calls fn once. An admin action can take minutes, so admin probes the member in the meantime
// to distinguish a slow action from a frozen process.
func (c *conn) admin(ctx context.Context, fn func(context.Context, *conn) error) error {
	defer c.finishCall()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silent := connect.NewError(connect.CodeUnavailable, fmt.Errorf("%s stopped responding", c.url))
	go func() {
		for timing.Sleep(ctx, maxSilence) {
			watchdog := time.AfterFunc(writeTimeout, func() { cancel(silent) })
			_, _ = c.RoundTrip(ctx, probeRequest) // any result shows that the member is not frozen
			watchdog.Stop()
		}
	}()
	err := fn(ctx, c)
	if err != nil && context.Cause(ctx) == silent {
		return silent
	}
	return err
}
