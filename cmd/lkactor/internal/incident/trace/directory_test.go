package trace

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestReadingAheadEndsWithTheReceiversError(t *testing.T) {
	const pages = 100
	sent, received := 0, 0
	search := func(ctx context.Context, _ *pb.ReadHistoryRequest, send func(*pb.ReadHistoryResponse) error) error {
		for ; sent < pages && ctx.Err() == nil; sent++ {
			if err := send(new(pb.ReadHistoryResponse)); err != nil {
				return err
			}
		}
		return ctx.Err()
	}
	err := new(Log).readingAhead(search)(t.Context(), nil, func(*pb.ReadHistoryResponse) error {
		received++
		return io.ErrClosedPipe
	})
	if !errors.Is(err, io.ErrClosedPipe) || received != 1 || sent == pages {
		t.Errorf("got %v after %d pages were sent and %d received, want an early io.ErrClosedPipe", err, sent, received)
	}
}
