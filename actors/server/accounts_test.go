package server

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/leasekeeper/lkactor/actors/internal/account"
)

func TestDeniedAccountIsLoggedAtALimitedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		h := startOn(t, newPipeListener(), Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		ctx := context.WithValue(t.Context(), deniedKey{}, fmt.Errorf("%w, not user ID 4321", account.ErrDenied))
		r := httptest.NewRequestWithContext(ctx, "GET", "http://localhost/metrics", nil)
		r.RemoteAddr = "127.0.0.1:5000"
		for range 100 {
			w := httptest.NewRecorder()
			h.serveHTTP(w, r)
			if w.Code != http.StatusForbidden {
				t.Fatalf("got status %d, want 403", w.Code)
			}
		}
		for _, want := range []string{"user ID 4321", "--auth-file", "--all-accounts"} {
			if n := strings.Count(log.String(), want); n != warningBurst {
				t.Errorf("%q is in %d lines, want %d:\n%s", want, n, warningBurst, &log)
			}
		}
	})
}
