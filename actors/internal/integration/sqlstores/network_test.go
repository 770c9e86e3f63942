//go:build integration

package sqlstores

import (
	"bytes"
	"database/sql"
	"errors"
	"fmt"
	"testing"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
)

// isCommit reports whether a request is a COMMIT in the PostgreSQL or MySQL protocol.
func isCommit(request []byte) bool {
	text := bytes.TrimSuffix(request, []byte{0})
	return bytes.HasSuffix(bytes.ToUpper(text), []byte("COMMIT"))
}

// killConnection makes the server close the connection of tx.
func (h *harness) killConnection(tx *sql.Tx) {
	selectID := "SELECT pg_backend_pid()"
	kill := "SELECT pg_terminate_backend(%d, 30000)"
	if h.dialect == sqlfence.MySQL {
		selectID = "SELECT connection_id()"
		kill = "KILL %d"
	}
	var id int
	h.check(tx.QueryRow(selectID).Scan(&id))
	h.exec(fmt.Sprintf(kill, id))
}

func TestServerClosesConnectionDuringCallback(t *testing.T) {
	forEach(t, serverBackends, func(h *harness) {
		err := h.guard(72, func(tx *sql.Tx) error {
			h.check(h.put("1", "lost")(tx))
			h.killConnection(tx)
			return h.put("2", "lost")(tx)
		})
		if !errors.Is(err, sqlfence.ErrConnectionLost) || errors.Is(err, fence.ErrOutcomeUnknown) {
			h.Errorf("got %v, want only ErrConnectionLost", err)
		}
		h.wantToken(0)
		h.wantRow("1", "")
	})
}

// The caller cannot tell a lost COMMIT from a lost response.
func TestLostCommitHasUnknownOutcome(t *testing.T) {
	for f, want := range map[fault]string{dropRequest: "", dropResponse: "written"} {
		forEach(t, serverBackends, func(h *harness) {
			p := h.startProxy(f, isCommit)
			err := h.connect(p.addr()).guard(72, h.put("1", "written"))
			h.wantError(err, fence.ErrOutcomeUnknown)
			h.check(h.guard(72, noop)) // waits for the first transaction
			h.wantRow("1", want)
		})
	}
}

// While a COMMIT is in flight, a plain read sees the old data. A read in Guard waits for the
// outcome.
func TestGuardWaitsForDelayedCommit(t *testing.T) {
	forEach(t, serverBackends, func(h *harness) {
		err := h.guard(70, h.put("1", "old"))
		h.check(err)
		p := h.startProxy(delayRequest, isCommit)
		err = h.connect(p.addr()).guard(71, h.put("1", "delayed"))
		h.wantError(err, fence.ErrOutcomeUnknown)
		h.wantRow("1", "old")

		var got string
		successor := h.guardAsync(72, h.get(&got))
		h.awaitWaiter()
		p.deliver()
		if err := <-successor; got != "delayed" || err != nil {
			h.Errorf("the successor read %q, %v; want the delayed write", got, err)
		}
		h.wantError(h.guard(71, noop), fence.ErrStaleToken)
	})
}

func TestDelayedStatementIsNotCommitted(t *testing.T) {
	forEach(t, serverBackends, func(h *harness) {
		err := h.guard(70, h.put("1", "old"))
		h.check(err)
		isDelayed := func(request []byte) bool { return bytes.Contains(request, []byte("delayed")) }
		p := h.startProxy(delayRequest, isDelayed)
		err = h.connect(p.addr()).guard(71, h.put("1", "delayed"))
		h.wantError(err, sqlfence.ErrConnectionLost)
		successor := h.guardAsync(72, h.put("2", "new"))
		p.deliver()
		h.check(<-successor)
		h.wantRow("1", "old")
		h.wantRow("2", "new")
	})
}
