package job

import (
	"log/slog"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/internal/hooks"
)

// These are unexported functions of package client, which documents them.
var (
	abortLogger = hooks.AbortLogger.(func(*slog.Logger) client.SessionOption)
	totalWait   = hooks.TotalWait.(func(*client.Session) time.Duration)
)
