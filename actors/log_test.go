package actors_test

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/testutil/logtest"
)

func TestLogCountsTheDeadlockedHoldersOfASemaphore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := new(logtest.Buffer)
		_, c := start(t, actors.Config{Logger: slog.New(slog.NewTextHandler(log, nil))})
		ctx := t.Context()
		readers := []*client.Session{must(c.NewSession(ctx, "a")), must(c.NewSession(ctx, "b"))}
		writer := must(c.NewSession(ctx, "writer"))
		must(writer.Acquire(ctx, "table"))
		for _, reader := range readers {
			must(reader.Acquire(ctx, "pool", client.Limit(2)))
			go reader.Acquire(ctx, "table", client.Shared())
		}
		synctest.Wait()
		if _, err := writer.Acquire(ctx, "pool", client.Limit(2)); !errors.Is(err, client.ErrDeadlock) {
			t.Fatalf("got error %v, want ErrDeadlock", err)
		}
		synctest.Wait()

		// The edge on the table has no count.
		got := log.String()
		if !strings.Contains(got, "on pool (2 of its holders are deadlocked)") || strings.Contains(got, "on table (") {
			t.Errorf("the log is:\n%s", got)
		}
	})
}
