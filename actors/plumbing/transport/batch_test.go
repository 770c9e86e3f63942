package transport

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"github.com/leasekeeper/lkactor/actors/internal/timing"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

// A batchTest has a conn with a unary write in progress, so that further writes are batched.
type batchTest struct {
	member *fakeMember
	conn   *conn

	mu      sync.Mutex
	batches []openBatch
}

// An openBatch has reached the member, which leaves the responses to the test.
type openBatch struct {
	ctx      context.Context
	requests []*pb.Request
	stream   *connect.ServerStream[pb.BatchResponse]
	end      context.CancelFunc
	sending  *sync.Mutex // orders a Send before the handler's return
}

func withBatches(t *testing.T, test func(*testing.T, *batchTest)) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 1)
		b := &batchTest{member: f.members[0], conn: newConn(t.Context(), f.cfg, endpoint{address: f.cfg.Endpoints[0]}, &f.resolver)}
		b.member.on("Write", answerAfter(never))
		b.member.on("Batch", connect.NewServerStreamHandler(pbconnect.LockServiceBatchProcedure, b.serve).ServeHTTP)
		b.write(t.Context(), "unary")
		test(t, b)
	})
}

func (b *batchTest) serve(
	ctx context.Context, req *connect.Request[pb.BatchRequest], stream *connect.ServerStream[pb.BatchResponse],
) error {
	ctx, end := context.WithCancel(ctx)
	sending := new(sync.Mutex)
	b.mu.Lock()
	b.batches = append(b.batches, openBatch{ctx, req.Msg.Requests, stream, end, sending})
	b.mu.Unlock()
	<-ctx.Done()
	sending.Lock()
	defer sending.Unlock()
	return nil
}

// start sends a request in the background. The channel gets its error, or the value that answer
// has put into its response.
func (b *batchTest) start(ctx context.Context, req *pb.Request) <-chan string {
	result := make(chan string, 1)
	go func() {
		resp, err := b.conn.RoundTrip(ctx, req)
		if rejection := resp.GetError(); rejection != nil {
			err = errors.New(rejection.Reason.String())
		}
		if err != nil {
			result <- err.Error()
			return
		}
		result <- resp.GetRead().GetValue()
	}()
	return result
}

func writeRequest(value string) *pb.Request {
	return &pb.Request{Op: &pb.Request_Write{Write: &pb.WriteRequest{Value: value}}}
}

// write is like start, but returns once the write is queued or sent.
func (b *batchTest) write(ctx context.Context, value string) <-chan string {
	defer synctest.Wait()
	return b.start(ctx, writeRequest(value))
}

func (b *batchTest) batch(i int) openBatch {
	synctest.Wait()
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.batches[i]
}

// wantSizes checks the number of requests in each batch so far, written as in "[1 2]".
func (b *batchTest) wantSizes(t *testing.T, want string) {
	t.Helper()
	var sizes []int
	for i := range b.member.calls("Batch") {
		sizes = append(sizes, len(b.batch(i).requests))
	}
	if got := fmt.Sprint(sizes); got != want {
		t.Errorf("the batches have %s requests, want %s", got, want)
	}
}

func (o openBatch) answer(index uint32, value string) {
	resp := &pb.Response{Result: &pb.Response_Read{Read: &pb.ReadResponse{Value: &value}}}
	o.sending.Lock()
	_ = o.stream.Send(&pb.BatchResponse{Items: []*pb.BatchResponse_Item{{Index: index, Response: resp}}})
	o.sending.Unlock()
	synctest.Wait()
}

func wantOutcome(t *testing.T, result <-chan string, want string) {
	t.Helper()
	synctest.Wait()
	got := "pending"
	if len(result) > 0 {
		got = <-result
	}
	if got != want {
		t.Errorf("the result is %q, want %q", got, want)
	}
}

func TestNextBatchFollowsAResponseOrADelay(t *testing.T) {
	withBatches(t, func(t *testing.T, b *batchTest) {
		for range 3 {
			b.write(t.Context(), "v")
		}
		time.Sleep(30 * time.Millisecond)
		b.write(t.Context(), "v")
		b.batch(1).answer(0, "ok")
		time.Sleep(time.Second)
		b.write(t.Context(), "v") // after the queue has been idle
		b.wantSizes(t, "[1 2 1 1]")
		b.member.wantCalls(t, "Batch", "[0s 25ms 30ms 1.03s]")
	})
}

func TestBatchCompletesEachRequestOnce(t *testing.T) {
	withBatches(t, func(t *testing.T, b *batchTest) {
		b.write(t.Context(), "holds the others back")
		var results []<-chan string
		for i := range 3 {
			results = append(results, b.write(t.Context(), strconv.Itoa(i)))
		}
		time.Sleep(maxBatchDelay)
		batch := b.batch(1)
		batch.answer(2, "last")
		wantOutcome(t, results[2], "last")
		wantOutcome(t, results[0], "pending")

		batch.answer(2, "duplicate")
		batch.answer(3, "out of range")
		_ = batch.stream.Send(&pb.BatchResponse{Items: []*pb.BatchResponse_Item{{Index: 0}}})
		batch.answer(0, "first")
		batch.end()
		wantOutcome(t, results[0], "first")
		wantOutcome(t, results[1], errBatchEnded.Error())
	})
}

func TestBatchLimits(t *testing.T) {
	for name, test := range map[string]struct {
		count, bytes int
		want         string // until the batches count as stuck
	}{
		"requests":       {2100, 1, "[1 1024 1023]"},
		"bytes":          {36, 60 << 10, "[1 4 4 4 4 4 4 4 4 2]"},
		"large requests": {2, 256<<10 - 9, "[1 1 1]"},
	} {
		t.Run(name, func(t *testing.T) {
			withBatches(t, func(t *testing.T, b *batchTest) {
				b.write(t.Context(), "holds the others back")
				for range test.count {
					b.start(t.Context(), writeRequest(strings.Repeat("v", test.bytes)))
				}
				time.Sleep(2*time.Second - 1)
				b.wantSizes(t, test.want)
				time.Sleep(time.Second)
				sent := -1
				for i := range b.member.calls("Batch") {
					sent += len(b.batch(i).requests)
				}
				if sent != test.count {
					t.Errorf("stuck batches have held back %d requests", test.count-sent)
				}
			})
		})
	}
}

func TestQueuedRequestIsDroppedOnceItIsPointless(t *testing.T) {
	withBatches(t, func(t *testing.T, b *batchTest) {
		b.write(t.Context(), "holds the others back")
		abandoned := b.write(within(t, time.Millisecond), "v")
		b.write(t.Context(), "v")
		time.Sleep(time.Millisecond)
		wantOutcome(t, abandoned, context.DeadlineExceeded.Error())
		time.Sleep(maxBatchDelay)

		backlog := b.write(t.Context(), "v")
		b.conn.close()
		time.Sleep(maxBatchDelay)
		wantOutcome(t, backlog, errNotSent.Error())
		b.wantSizes(t, "[1 1]")

		b.batch(0).end()
		b.batch(1).answer(0, "ok")
		if !b.conn.bulk.pending.TryAcquire(maxPendingBytes) {
			t.Error("requests still count as pending")
		}
		b.batch(1).end()
		synctest.Wait()
		if n := b.member.conns.Load(); n != 1 {
			t.Errorf("the closed conn has %d connections, want only that of the unary call", n)
		}
	})
}

func TestBatchIsCanceledASecondAfterItsLastCallerHasLeft(t *testing.T) {
	withBatches(t, func(t *testing.T, b *batchTest) {
		b.write(t.Context(), "holds the others back")
		b.write(t.Context(), "answered")
		b.write(within(t, time.Second), "v")
		b.write(within(t, time.Minute), "v")
		time.Sleep(maxBatchDelay)
		b.batch(1).answer(0, "ok")
		timing.Sleep(b.batch(1).ctx, time.Hour)
		if got := time.Since(b.member.start); got != time.Minute+time.Second {
			t.Errorf("the batch ended after %v", got)
		}
	})
}

func TestEachKindOfRequestHasItsOwnQueue(t *testing.T) {
	withBatches(t, func(t *testing.T, b *batchTest) {
		getLock := &pb.Request{Op: &pb.Request_GetLock{GetLock: new(pb.GetLockRequest)}}
		for rpc, req := range map[string]*pb.Request{
			"KeepAlive": keepAliveRequest,
			"Release":   {Op: &pb.Request_Release{Release: new(pb.ReleaseRequest)}},
			"GetLock":   getLock,
		} {
			b.member.on(rpc, answerAfter(never))
			b.start(t.Context(), req)
			b.member.wantCalls(t, rpc, "[0s]")
		}
		b.start(t.Context(), getLock) // reads are never batched
		b.wantSizes(t, "[]")
		b.start(t.Context(), keepAliveRequest)
		b.start(t.Context(), &pb.Request{Op: &pb.Request_Renew{Renew: new(pb.RenewRequest)}})
		b.wantSizes(t, "[1 1]")
	})
}

func TestRejectionOfABatchAppliesToItsRequests(t *testing.T) {
	withBatches(t, func(t *testing.T, b *batchTest) {
		rejection := pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "injected")
		b.member.on("Batch", answerError(rejection))
		wantOutcome(t, b.write(t.Context(), "v"), "REASON_NOT_LOGGED")
	})
}

func TestCallerStopsWaitingForRoomInTheQueue(t *testing.T) {
	withBatches(t, func(t *testing.T, b *batchTest) {
		b.conn.bulk.pending.TryAcquire(maxPendingBytes)
		result := b.write(within(t, time.Minute), "v")
		time.Sleep(time.Minute)
		wantOutcome(t, result, context.DeadlineExceeded.Error())
		if b.conn.bulk.pending.TryAcquire(1) {
			t.Error("the caller has released room that it never had")
		}
	})
}

func TestOversizedRequestNamesItsField(t *testing.T) {
	_, invalid := encode(writeRequest(strings.Repeat("v", maxBodyBytes)))
	if invalid.GetField() != "value" || invalid.GetMessage() != "value is too long" {
		t.Errorf("got %v", invalid)
	}
}
