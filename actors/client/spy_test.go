package client_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/testutil/logtest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A spy is a transport that records its requests, and lets a test handle some of them in place of
// the engine. An operation is named by its field in pb.Request, such as "keep_alive".
type spy struct {
	engine *actors.Engine
	client *client.Client // sends its requests through the spy
	log    logtest.Buffer // of that client
	start  time.Time

	mu       sync.Mutex
	handlers map[string]transportFunc
	requests map[string][]*pb.Request
	times    map[string][]time.Duration // since start
}

// withSpy is like inBubble. Its client bypasses the spy.
func withSpy(t *testing.T, test func(*testing.T, *spy, *client.Client)) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		s := &spy{
			engine:   engine,
			start:    time.Now(),
			handlers: make(map[string]transportFunc),
			requests: make(map[string][]*pb.Request),
			times:    make(map[string][]time.Duration),
		}
		s.client = client.New(s)
		t.Cleanup(func() { _ = s.client.Close() })
		test(t, s, c)
	})
}

func (s *spy) Logger() *slog.Logger { return slog.New(slog.NewTextHandler(&s.log, nil)) }

func (s *spy) RoundTrip(ctx context.Context, req *pb.Request) (*pb.Response, error) {
	m := req.ProtoReflect()
	op := string(m.WhichOneof(m.Descriptor().Oneofs().ByName("op")).Name())
	s.mu.Lock()
	s.requests[op] = append(s.requests[op], req)
	s.times[op] = append(s.times[op], time.Since(s.start))
	handle := s.handlers[op]
	s.mu.Unlock()
	if handle == nil {
		handle = transportOf(s.engine).RoundTrip
	}
	return handle(ctx, req)
}

// on passes the later requests of an operation to handle, or to the engine if handle is nil.
func (s *spy) on(op string, handle transportFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.handlers[op] = handle
}

// next passes one request of an operation to each handler, and the later ones to the engine.
func (s *spy) next(op string, handlers ...transportFunc) {
	if len(handlers) == 0 {
		s.on(op, nil)
		return
	}
	s.on(op, func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
		s.next(op, handlers[1:]...)
		return handlers[0](ctx, req)
	})
}

// sent waits for the bubble to be idle, and returns the requests of an operation and their times.
func (s *spy) sent(op string) ([]*pb.Request, []time.Duration) {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.requests[op]), slices.Clone(s.times[op])
}

// wantSent checks when the requests of an operation were sent, written as in "[0s 2s]".
func (s *spy) wantSent(t *testing.T, op, want string) {
	t.Helper()
	_, times := s.sent(op)
	wantEqual(t, "times of "+op, fmt.Sprint(times), want)
}

func loseRequest(ctx context.Context, _ *pb.Request) (*pb.Response, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func (s *spy) loseResponse(ctx context.Context, req *pb.Request) (*pb.Response, error) {
	_, _ = transportOf(s.engine).RoundTrip(ctx, req)
	return loseRequest(ctx, req)
}

func (s *spy) delayResponse(d time.Duration) transportFunc {
	return func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
		defer sleep(ctx, d)
		return transportOf(s.engine).RoundTrip(ctx, req)
	}
}

func failWith(err error) transportFunc {
	return func(context.Context, *pb.Request) (*pb.Response, error) { return nil, err }
}

func refuse(reason pb.Reason) transportFunc {
	return func(context.Context, *pb.Request) (*pb.Response, error) {
		return pb.Errorf(reason, "injected").Response(), nil
	}
}
