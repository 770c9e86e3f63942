package sqlfence

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestTransactionTimeoutsAreExplained(t *testing.T) {
	for cause, want := range map[error]string{
		pgError("25P03"): "database's idle_in_transaction_session_timeout",
		pgError("25P04"): "database's transaction_timeout",
		fmt.Errorf("idle transaction timeout: %w", pgError("08P01")): "database's idle_transaction_timeout",
		fmt.Errorf("transaction timeout: %w", pgError("08P01")):      "database's transaction_timeout",
		fmt.Errorf("server conn crashed?: %w", pgError("08P01")):     "",
	} {
		f := new(fakeDB).open(t, PostgreSQL)
		err := f.explainIdle(t.Context(), fmt.Errorf("%w: %w", lostConnection{f.db}, cause), time.Second)
		isCrash := errors.Is(err, lostConnection{f.db})
		if isCrash != (want == "") || !strings.Contains(err.Error(), want) {
			t.Errorf("%v gives %v, want the explanation %q", cause, err, want)
		}
	}
}
