package transport

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/semaphore"

	"github.com/leasekeeper/lkactor/actors/internal/timing"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

// Concurrent requests share Batch RPCs, so that a client with thousands of sessions does not need
// an HTTP call for each. The responses are streamed, so an acquire that waits for its lock does not
// delay the others.

const (
	// maxBodyBytes is the server's limit request_bytes. A request must fit into it even as a batch.
	maxBodyBytes     = 1 << 20
	maxRequestBytes  = maxBodyBytes - itemOverhead
	maxBatchRequests = 1024
	// maxSessionBatchBytes keeps a batch small enough for the capacity that the server reserves for
	// existing sessions. maxBulkBatchBytes applies to writes. A larger request is sent alone.
	maxSessionBatchBytes = 60 << 10
	maxBulkBatchBytes    = 256 << 10
	// itemOverhead is the most that framing adds to a request in a batch, in bytes.
	itemOverhead = 4
	// maxPendingBytes and maxPendingRequests limit the requests that a batcher has queued, plus
	// those that it has sent recently and that have no response yet. At either limit, further
	// callers block.
	maxPendingBytes    = 2 << 20
	maxPendingRequests = 2 * maxBatchRequests
	// maxBatchDelay limits how long an unanswered batch holds back the next one.
	maxBatchDelay = 25 * time.Millisecond
	// abandonGrace is the minimum time that a batch stays open after its last caller has left.
	abandonGrace = time.Second
)

var (
	errBatchEnded = errors.New("the batch ended without a response")
	errNotSent    = notSentError{errReplaced}
)

// A batcher coalesces concurrent requests into Batch RPCs. It never waits to fill a batch. Requests
// that arrive while one batch awaits its first response are sent together as the next batch.
type batcher struct {
	ctx      context.Context
	conn     *conn
	maxBytes int                 // of a batch
	pending  *semaphore.Weighted // see batchItem.weight
	callers  atomic.Int64        // the number of goroutines in roundTrip
	shortcut *shortcut           // for a caller that is alone, or nil

	mu      sync.Mutex
	queue   []*batchItem
	running bool // a goroutine is draining the queue
}

type batchItem struct {
	ctx  context.Context
	req  *pb.Request
	size int
	done chan struct{} // closed once resp or err is set
	resp *pb.Response
	err  error
}

// weight returns how much of maxPendingBytes the item uses. Every item has a minimum weight, so
// that the same semaphore also enforces maxPendingRequests.
func (item *batchItem) weight() int64 {
	return int64(max(item.size, maxPendingBytes/maxPendingRequests))
}

func newBatcher(ctx context.Context, c *conn, maxBytes int) *batcher {
	return &batcher{
		ctx:      ctx,
		conn:     c,
		maxBytes: maxBytes,
		pending:  semaphore.NewWeighted(maxPendingBytes),
	}
}

// roundTrip sends req in the next batch. If no other request is in progress, it sends req alone
// instead. encoded is the encoding of req.
func (b *batcher) roundTrip(ctx context.Context, req *pb.Request, encoded []byte) (*pb.Response, error) {
	callers := b.callers.Add(1)
	defer b.callers.Add(-1)
	if callers == 1 && b.shortcut != nil {
		return b.shortcut.roundTrip(ctx, req, encoded)
	}
	if callers == 1 {
		return b.conn.unary(ctx, req)
	}

	item := &batchItem{ctx: ctx, req: req, size: len(encoded) + itemOverhead, done: make(chan struct{})}
	if err := b.pending.Acquire(ctx, item.weight()); err != nil {
		return nil, err
	}
	b.mu.Lock()
	b.queue = append(b.queue, item)
	if !b.running {
		b.running = true
		go b.drain()
	}
	b.mu.Unlock()

	select {
	case <-item.done:
		return item.resp, item.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// drain sends batches until the queue is empty.
func (b *batcher) drain() {
	for {
		items, weight := b.collect()
		if len(items) == 0 {
			return
		}
		answered := make(chan struct{})
		markAnswered := sync.OnceFunc(func() {
			b.pending.Release(weight)
			close(answered)
		})
		go b.send(items, markAnswered)
		select {
		case <-answered:
		case <-time.After(maxBatchDelay):
		}
	}
}

// collect removes the next batch from the queue. It drops the items whose callers have stopped
// waiting. Once the conn has been replaced it drops all items, so that a backlog is not sent over
// both the old and the new conn. If collect returns no items, the caller must stop draining.
func (b *batcher) collect() (items []*batchItem, weight int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	items = make([]*batchItem, 0, min(len(b.queue), maxBatchRequests))
	taken := 0 // from the queue, including the dropped items
	size := 0
	for _, item := range b.queue {
		// The first item always fits, so that a request above the limit is sent alone.
		tooLarge := len(items) > 0 && size+item.size > b.maxBytes
		if len(items) == maxBatchRequests || tooLarge {
			break
		}
		taken++
		if item.ctx.Err() != nil || b.conn.closed.Err() != nil {
			item.err = item.ctx.Err()
			if item.err == nil {
				item.err = errNotSent
			}
			close(item.done)
			b.pending.Release(item.weight())
			continue
		}
		items = append(items, item)
		size += item.size
		weight += item.weight()
	}
	b.queue = slices.Delete(b.queue, 0, taken)
	b.running = len(items) > 0
	return items, weight
}

// send runs one Batch RPC and completes every item. It calls answered after each response message
// and before it returns. It also calls answered once MaxRetryAfter has elapsed, so that a stuck
// batch cannot block the retries of its own requests.
func (b *batcher) send(items []*batchItem, answered func()) {
	defer answered()
	defer b.conn.finishCall()
	ctx, cancel := context.WithCancel(b.ctx)
	defer cancel()
	stuck := time.AfterFunc(MaxRetryAfter, func() {
		answered()
		cancelWhenAbandoned(ctx, items, cancel)
	})
	defer stuck.Stop()

	batch := &pb.BatchRequest{Requests: make([]*pb.Request, len(items))}
	for i, item := range items {
		batch.Requests[i] = item.req
	}
	rpc := rpcClient[pb.BatchRequest, pb.BatchResponse](b.conn, pbconnect.LockServiceBatchProcedure)
	stream, err := rpc.CallServerStream(ctx, connect.NewRequest(batch))
	if err == nil {
		err = receiveBatch(stream, items, answered)
	}
	for _, item := range items {
		if item.resp == nil {
			item.err = err
			close(item.done)
		}
	}
}

// receiveBatch completes the items that the stream answers, and calls answered after each message.
// It returns the error for the remaining items, which is never nil.
func receiveBatch(stream *connect.ServerStreamForClient[pb.BatchResponse], items []*batchItem, answered func()) error {
	for stream.Receive() {
		for _, result := range stream.Msg().Items {
			// A faulty server must not make the client panic, so ignore results that make no sense.
			if result.Index >= uint32(len(items)) || result.Response == nil {
				continue
			}
			if item := items[result.Index]; item.resp == nil {
				item.resp = result.Response
				close(item.done)
			}
		}
		answered()
	}

	receiveErr := stream.Err()
	closeErr := stream.Close()
	if receiveErr != nil {
		return receiveErr
	}
	if closeErr != nil {
		return closeErr
	}
	return errBatchEnded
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
	timing.Sleep(ctx, abandonGrace)
	cancel()
}
