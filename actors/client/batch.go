package client

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	// A batch is full at maxBatchRequests or maxBatchBytes. Its last request may overshoot by up to
	// maxRequestBytes, which still leaves it below the server's limit of 4 MiB.
	maxBatchRequests = 1024
	maxBatchBytes    = 1 << 20
	maxRequestBytes  = 1 << 20
	// maxQueuedRequests limits a batcher's queue. Further callers block.
	maxQueuedRequests = maxBatchRequests
	// maxBatchDelay limits how long an unanswered batch holds back the next one.
	maxBatchDelay = 25 * time.Millisecond
	// abandonGrace is how long a batch stays open, at least, after its last caller has left.
	abandonGrace = time.Second
)

var errBatchEnded = errors.New("the batch ended without a response")

// A batcher coalesces concurrent requests into Batch RPCs. It never waits to fill a batch: the
// requests that arrive before one batch's first response form the next.
type batcher struct {
	network *network
	queue   chan *batchItem
	callers atomic.Int64 // in roundTrip
}

type batchItem struct {
	ctx  context.Context
	req  *pb.Request
	size int
	done chan struct{} // closed once resp or err is set
	resp *pb.Response
	err  error
}

// startBatcher returns a batcher that runs until ctx is done.
func (n *network) startBatcher(ctx context.Context) *batcher {
	b := &batcher{network: n, queue: make(chan *batchItem, maxQueuedRequests)}
	n.wg.Go(func() { b.run(ctx) })
	return b
}

// roundTrip sends a request of size bytes in the next batch, or as a unary call if it is alone.
func (b *batcher) roundTrip(ctx context.Context, req *pb.Request, size int) (*pb.Response, error) {
	defer b.callers.Add(-1)
	if b.callers.Add(1) == 1 {
		return b.network.endpoint().unary(ctx, req)
	}
	item := &batchItem{ctx: ctx, req: req, size: size, done: make(chan struct{})}
	select {
	case b.queue <- item:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	select {
	case <-item.done:
		return item.resp, item.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (b *batcher) run(ctx context.Context) {
	for {
		select {
		case first := <-b.queue:
			items := b.collect(first)
			answered := make(chan struct{})
			b.network.wg.Go(func() { b.send(ctx, items, sync.OnceFunc(func() { close(answered) })) })
			select {
			case <-answered:
			case <-time.After(maxBatchDelay):
			}
		case <-ctx.Done():
			return
		}
	}
}

// collect returns first and as many queued items as fit in its batch.
func (b *batcher) collect(first *batchItem) []*batchItem {
	items := append(make([]*batchItem, 0, 1+len(b.queue)), first)
	for size := first.size; len(b.queue) > 0 && len(items) < maxBatchRequests && size < maxBatchBytes; {
		item := <-b.queue
		items = append(items, item)
		size += item.size
	}
	return items
}

// send runs one Batch RPC and completes every item. It calls answered after each response message
// and when it returns.
func (b *batcher) send(ctx context.Context, items []*batchItem, answered func()) {
	defer answered()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(abandonGrace, func() { cancelWhenAbandoned(ctx, items, cancel) }).Stop()

	batch := &pb.BatchRequest{Requests: make([]*pb.Request, len(items))}
	for i, item := range items {
		batch.Requests[i] = item.req
	}
	stream, err := b.network.endpoint().locks.Batch(ctx, batch)
	if err == nil {
		for stream.Receive() {
			for _, result := range stream.Msg().Items {
				if i := result.Index; i < uint32(len(items)) && items[i].resp == nil && result.Response != nil {
					items[i].resp = result.Response
					close(items[i].done)
				}
			}
			answered()
		}
		err = cmp.Or(stream.Err(), stream.Close(), errBatchEnded)
	}
	for _, item := range items {
		if item.resp == nil {
			item.err = err
			close(item.done)
		}
	}
}

// cancelWhenAbandoned cancels a batch once no caller is waiting for it, so that a frozen server
// does not accumulate connections. The grace period lets a healthy stream end by itself, which
// keeps its connection reusable.
func cancelWhenAbandoned(ctx context.Context, items []*batchItem, cancel context.CancelFunc) {
	for _, item := range items {
		select {
		case <-item.done:
		case <-item.ctx.Done():
		}
	}
	sleep(ctx, abandonGrace)
	cancel()
}
