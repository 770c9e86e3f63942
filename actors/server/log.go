package server

import (
	"log/slog"
	"strings"
	"time"
)

// Any client can cause a failed login, a denied request or a connection error. Of each, the server
// logs warningBurst, and then one per warningInterval.
const (
	warningBurst    = 5
	warningInterval = 10 * time.Second
)

// An errorLog logs the lines of [http.Server.ErrorLog], such as a failed TLS handshake. It gives
// them all the same message, so that they are throttled together.
type errorLog struct{ logger *slog.Logger }

func (l errorLog) Write(line []byte) (int, error) {
	l.logger.Warn("connection error", "error", strings.TrimSpace(string(line)))
	return len(line), nil
}
