// Package forward carries a follower's calls to the leader's sequencer. It has both ends: a
// [Forwarder] on the follower, and the handler that [Register] adds on the leader.
//
// Each batch of calls is one request on the follower's link to the leader. Its body is a
// pb.BatchRequest. The response is a stream of pb.BatchResponse_Item, each prefixed with its size
// as a varint. An item without a response reports that its call is parked: the leader holds it as a
// long poll, and answers it later.
package forward

import (
	"bufio"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/actors/durable/internal/node"
	"github.com/leasekeeper/lkactor/actors/durable/internal/peer"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

const (
	callsPath = "/calls"
	// userHeader carries the user of the calls, with its roles and quota, as JSON in base64.
	// It is absent for calls without a user.
	userHeader = "Lkactor-User"

	// abortDelay is how long a call may continue after the leader has changed. After an orderly
	// transfer, the old leader uses that time to report a definite outcome.
	abortDelay = 100 * time.Millisecond
	// Only one request above largeRequestBytes is sent at a time. On a slow link, the follower's
	// responses to heartbeats would otherwise wait behind them for seconds.
	largeRequestBytes = 8 << 10
	// maxBatchCalls limits the calls in one request. More are sent in several.
	maxBatchCalls = 1024
)

// localUser is the sender of calls without a user.
var localUser = access.Local()

// Config configures a [Forwarder].
type Config struct {
	// Self is this member's ID.
	Self uint64
	View func() *node.View
	// Conn returns the connection of the link to a member, as peer.Links.Conn does.
	Conn func(id uint64) (*peer.Conn, error)
	// Quota supplies the limits that a user does not set.
	Quota access.Quota
}

// A Forwarder sends calls to the leader. It is safe for concurrent use.
type Forwarder struct {
	config    Config
	batcher   *batcher
	uploading chan struct{} // a semaphore that is held while a large request is sent
}

// New returns a forwarder.
func New(config Config) *Forwarder {
	f := &Forwarder{config: config, uploading: make(chan struct{}, 1)}
	f.batcher = newBatcher(f.forward)
	return f
}

// Forward implements the method of sequencer.Journal.
func (f *Forwarder) Forward(calls []*sequencer.Call) bool {
	if !f.isFollowing(f.config.View()) {
		return false
	}
	calls = slices.Clone(calls) // forward clears the calls that it has answered
	for _, call := range calls {
		call.User = cmp.Or(call.User, localUser)
	}
	for len(calls) > 0 {
		user := calls[0].User
		n := 1
		for n < min(len(calls), maxBatchCalls) && calls[n].User == user {
			n++
		}
		batch := calls[:n]
		calls = calls[n:]
		if !f.batcher.add(batch, access.WithDefaults(user.Quota, f.config.Quota).InFlight) {
			go f.forward(batch, func() {})
		}
	}
	return true
}

func (f *Forwarder) isFollowing(view *node.View) bool {
	return view.Leader.ID != 0 && view.Leader.ID != f.config.Self
}

// forward sends the calls of one user to the leader, and answers each of them once. It calls
// settled once, as soon as all of them are answered or parked.
func (f *Forwarder) forward(calls []*sequencer.Call, settled func()) {
	settled = sync.OnceFunc(settled)
	defer settled()
	// An invalid request might not even be encodable, and would fail the others.
	calls = slices.DeleteFunc(calls, func(call *sequencer.Call) bool {
		err := request.Validate(call.Request)
		if err != nil {
			call.Reply(err.Response())
		}
		return err != nil
	})
	if len(calls) == 0 {
		return
	}

	view := f.config.View()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	// A stalled leader may keep its connections open, and never respond.
	stop := context.AfterFunc(view.Context, func() { time.AfterFunc(abortDelay, cancel) })
	defer stop()
	cancelIfAbandoned(ctx, cancel, calls)

	err := f.exchange(ctx, view, calls, settled)
	if err == nil {
		return
	}
	failure := pb.Errorf(pb.Reason_REASON_OUTCOME_UNKNOWN, "forwarding to the leader %q: %v", view.Leader.Name, err)
	if _, refused := errors.AsType[*peer.RefusedError](err); refused {
		failure.Reason = pb.Reason_REASON_NOT_LOGGED
		failure.Leader = view.Leader.Name
	}
	for _, call := range calls {
		if call != nil {
			call.Reply(failure.Response())
		}
	}
}

// cancelIfAbandoned calls cancel once the senders of all calls have given up, unless ctx ends
// first.
func cancelIfAbandoned(ctx context.Context, cancel context.CancelFunc, calls []*sequencer.Call) {
	var signals []<-chan struct{}
	for _, call := range calls {
		if call.Abandoned == nil {
			return
		}
		signals = append(signals, call.Abandoned)
	}
	signals = slices.Compact(signals)
	go func() {
		for _, abandoned := range signals {
			select {
			case <-abandoned:
			case <-ctx.Done():
				return
			}
		}
		cancel()
	}()
}

// exchange sends calls and runs their callbacks as responses arrive. It clears each call that it
// answers, so that a parked call does not keep the others in memory. It calls settled whenever
// only parked calls are left.
func (f *Forwarder) exchange(ctx context.Context, view *node.View, calls []*sequencer.Call, settled func()) error {
	response, err := f.send(ctx, view, calls)
	if err != nil {
		return err
	}
	defer response.Close()

	const bufferBytes = 512 // a parked call keeps its buffer
	in := bufio.NewReaderSize(response, bufferBytes)
	parked := make(map[uint32]bool) // by index
	for unanswered := len(calls); unanswered > 0; {
		if len(parked) == unanswered {
			settled()
		}
		item := new(pb.BatchResponse_Item)
		if err := (protodelim.UnmarshalOptions{MaxSize: maxBodyBytes}).UnmarshalFrom(in, item); err != nil {
			return err
		}
		if int(item.Index) >= len(calls) || calls[item.Index] == nil {
			return fmt.Errorf("invalid response to call %d", item.Index)
		}
		call := calls[item.Index]
		if item.Response != nil {
			calls[item.Index] = nil
			delete(parked, item.Index)
			unanswered--
			call.Reply(item.Response)
			continue
		}
		parked[item.Index] = true
		if call.Parked != nil {
			call.Parked()
		}
	}
	// Closing the response before its end would cost a frame that resets the stream.
	_, _ = in.Peek(1)
	return nil
}

// send posts calls on the link to the leader. It never dials, because during an election the calls
// of a whole fleet would do so at once.
func (f *Forwarder) send(ctx context.Context, view *node.View, calls []*sequencer.Call) (io.ReadCloser, error) {
	if !f.isFollowing(view) {
		return nil, &peer.RefusedError{Reason: "the leader has changed"}
	}
	batch := &pb.BatchRequest{Requests: make([]*pb.Request, len(calls))}
	for i, call := range calls {
		batch.Requests[i] = call.Request
	}
	body, err := proto.Marshal(batch)
	if err != nil {
		return nil, err
	}
	header := make(http.Header)
	if calls[0].User != localUser {
		user, _ := json.Marshal(calls[0].User) // it has only strings and numbers
		header.Set(userHeader, base64.StdEncoding.EncodeToString(user))
	}

	if len(body) > largeRequestBytes {
		select {
		case f.uploading <- struct{}{}:
			defer func() { <-f.uploading }()
		case <-ctx.Done():
			return nil, &peer.RefusedError{Reason: "the request was still waiting to be sent"}
		}
	}
	conn, err := f.config.Conn(view.Leader.ID)
	if err != nil {
		return nil, &peer.RefusedError{Reason: err.Error()}
	}
	return conn.Post(ctx, callsPath, header, &onceReader{body})
}

// A onceReader is like a bytes.Reader, but drops its data at the end. net/http keeps a request for
// as long as its response lasts, which for a parked call is long.
type onceReader struct{ data []byte }

func (r *onceReader) Read(b []byte) (int, error) {
	n := copy(b, r.data)
	r.data = r.data[n:]
	if len(r.data) == 0 {
		r.data = nil
		return n, io.EOF
	}
	return n, nil
}
