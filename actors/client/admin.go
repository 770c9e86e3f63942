package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"

	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

// admin implements unsupported.Admin.
func (c *Client) admin(ctx context.Context, fn func(context.Context, pbconnect.AdminServiceClient) error) error {
	return c.callMember(ctx, func(ctx context.Context, member *conn) error {
		return fn(ctx, pbconnect.NewAdminServiceClient(member, member.url, clientOptions()))
	})
}

// maxTTL implements unsupported.MaxTTL.
func (c *Client) maxTTL(ctx context.Context) (time.Duration, error) {
	var user *pb.GetUserResponse
	getUser := func(ctx context.Context, member *conn) (err error) {
		user, err = invoke[pb.GetUserResponse](ctx, member, pbconnect.LockServiceGetUserProcedure, &pb.GetUserRequest{})
		return err
	}
	for attempt := 1; ; attempt++ {
		err := c.callMember(ctx, getUser)
		if err == nil {
			return user.MaxTtl.AsDuration(), nil
		}
		retry := errors.Is(err, ErrOutcomeUnknown) || isOverload(err)
		if !retry || !sleep(ctx, backoff(attempt)) {
			return 0, fmt.Errorf("get the user's quota: %w", err)
		}
	}
}

// callMember makes an RPC that has no form in pb.Request. It calls fn again only if the RPC
// certainly had no effect.
func (c *Client) callMember(ctx context.Context, fn func(context.Context, *conn) error) error {
	if c.network == nil {
		return fmt.Errorf("%w: this call requires a client from Dial", ErrInvalidArgument)
	}
	ctx, stop := withCancelOf(ctx, c.ctx)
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
		if reasonOf(err) == pb.Reason_REASON_OUTCOME_UNKNOWN || isClientRejected(err) {
			return err
		}
		if !hadNoEffect(err) {
			return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
		}
		if !sleep(ctx, backoff(attempt)) {
			return fmt.Errorf("%w (last attempt: %v)", contextError(ctx), err)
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
		for sleep(ctx, maxSilence) {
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
