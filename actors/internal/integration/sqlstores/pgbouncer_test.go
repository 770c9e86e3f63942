//go:build integration

package sqlstores

import (
	"errors"
	"testing"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
	"github.com/leasekeeper/lkactor/actors/testutil/sqltest"
)

// The names of these parameters resemble PgBouncer's own timeouts, which are outages.
func TestRefusedStartupParameterIsNoOutage(t *testing.T) {
	forEach(t, []backend{postgres, postgresPQ}, func(h *harness) {
		bouncer, err := sqltest.PgBouncer(h.location)
		h.check(err)
		defer bouncer.Stop()
		for _, parameter := range []string{"idle_in_transaction_session_timeout", "statement_timeout"} {
			h.dsn = func(addr string) string { return sqltest.PostgresDSN(addr) + "&" + parameter + "=1000" }
			_, err := sqlfence.NewLedger(h.connect(bouncer.Addr).db, h.dialect).Done(h.ctx, "job", "1")
			if errors.Is(err, fence.ErrUnavailable) {
				h.Errorf("got an outage: %v", err)
			}
			h.wantAdvice(err, "unsupported startup parameter")
		}
	})
}
