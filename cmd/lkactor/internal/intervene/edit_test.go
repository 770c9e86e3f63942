package intervene

import (
	"context"
	"errors"
	"testing"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
	"github.com/leasekeeper/lkactor/lockactor/record"
)

func TestEditFencesStalledJobBeforeItReads(t *testing.T) {
	engine, err := actors.Start(systemtest.New(t), actors.Config{TokenFloor: 10})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = engine.Stop(context.Background()) }()
	c := engine.Client()
	err = c.WithLock(t.Context(), "a", func(ctx context.Context, l *client.Lease) error {
		_, err := editRecord(ctx, c, l, record.OnceKey, func(editRequest) (edit, error) {
			return edit{}, c.Write(ctx, "a", record.OnceKey, "late", l.Token()-1)
		}, editRequest{})
		return err
	})
	if !errors.Is(err, client.ErrStaleToken) {
		t.Errorf("a write between the read and the edit returned %v, want ErrStaleToken", err)
	}
}
