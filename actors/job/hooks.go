package job

import (
	"context"
	"log/slog"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/internal/hooks"
)

// These are unexported functions of package client, which documents them.
var (
	jobLogger = hooks.JobLogger.(func(*slog.Logger) client.SessionOption)
	totalWait = hooks.TotalWait.(func(*client.Session) time.Duration)
)

// A plan takes a job through the steps around its work. Package client documents its methods.
type plan interface {
	Acquire(ctx context.Context, g *client.Group) (skipped bool, err error)
	Finish(g *client.Group, succeeded bool) error
}

func newPlan(c *client.Client, claims []client.Claim) (plan, error) {
	p, err := hooks.NewPlan.(func(*client.Client, []client.Claim) (any, error))(c, claims)
	if err != nil {
		return nil, err
	}
	return p.(plan), nil
}
