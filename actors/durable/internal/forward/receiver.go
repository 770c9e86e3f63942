package forward

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"sync"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/actors/durable/internal/peer"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// This file is the leader's end of forwarding. It passes a follower's batch to the sequencer, and
// streams back an item whenever a call is answered or parked. The sequencer must not block, so the
// responses are buffered, within a limit for each user.

const (
	// maxBodyBytes limits a batch, and one response. It is above maxBatchCalls valid requests.
	maxBodyBytes = 128 << 20
	// maxBufferedBytes limits the responses to one user's queries that wait for a link, and
	// separately those to the user's other calls. Responses up to smallResponseBytes do not count.
	maxBufferedBytes   = 8 << 20
	smallResponseBytes = 256
)

// An AcceptFunc passes calls to the local sequencer, as sequencer.Replica.Accept does.
type AcceptFunc func(context.Context, []*sequencer.Call) error

// A receiver serves the calls that followers forward. The follower has authenticated the user and
// authorized the calls.
type receiver struct {
	accept AcceptFunc

	mu       sync.Mutex
	buffered map[account]int // in bytes
}

// An account is what buffered responses count against. Queries have their own, so that they cannot
// displace the responses to keepalives.
type account struct {
	user    string
	queries bool
}

// Register makes a server pass forwarded calls to accept.
func Register(server *peer.Server, accept AcceptFunc) {
	r := &receiver{accept: accept, buffered: make(map[account]int)}
	server.Handle(callsPath, peer.KnownMembers, r.serve)
}

func (rc *receiver) serve(w http.ResponseWriter, r *http.Request, _ peer.Sender) error {
	user, requests, size, err := decodeBatch(w, r)
	if err != nil {
		return err
	}
	b := &batch{receiver: rc, ready: make(chan struct{}, 1), inFlight: len(requests)}
	defer b.close()
	calls := make([]*sequencer.Call, len(requests))
	for i, req := range requests {
		calls[i] = b.newCall(uint32(i), user, req, r.Context().Done())
	}
	unanswered := len(calls)
	if err := rc.accept(r.Context(), calls); err != nil {
		return err
	}

	out := http.NewResponseController(w)
	if size > largeRequestBytes {
		_ = out.Flush() // the follower may send its next large request
	}
	for unanswered > 0 {
		select {
		case <-b.ready:
		case <-r.Context().Done():
			return nil
		}
		unanswered -= b.writeTo(w)
		if unanswered > 0 { // otherwise the items share a packet with the end of the response
			_ = out.Flush() // on failure, the context is done
		}
	}
	return nil
}

// decodeBatch returns the content of a request, and the size of its body. The user is nil for the
// calls of an embedded client.
func decodeBatch(w http.ResponseWriter, r *http.Request) (*access.User, []*pb.Request, int, error) {
	var user *access.User
	encoded, err := base64.StdEncoding.DecodeString(r.Header.Get(userHeader))
	if err == nil && len(encoded) > 0 {
		err = json.Unmarshal(encoded, &user)
	}
	if err != nil {
		return nil, nil, 0, fmt.Errorf("invalid header %s: %w", userHeader, err)
	}
	batch := new(pb.BatchRequest)
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBodyBytes))
	if err == nil {
		err = proto.Unmarshal(body, batch)
	}
	if err != nil {
		return nil, nil, 0, fmt.Errorf("invalid batch: %w", err)
	}
	return user, batch.Requests, len(body), nil
}

// charge adds n bytes to an account and returns true, unless it is full.
func (rc *receiver) charge(a account, n int) bool {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if rc.buffered[a] >= maxBufferedBytes {
		return false
	}
	rc.buffered[a] += n
	return true
}

// release undoes charge for an item.
func (rc *receiver) release(it item) {
	if it.charged == 0 {
		return
	}
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.buffered[it.account] -= it.charged
	if rc.buffered[it.account] == 0 {
		delete(rc.buffered, it.account)
	}
}

// A batch passes the responses to one request from the sequencer, which must not block, to the
// handler. It holds at most two items for each call.
type batch struct {
	receiver *receiver
	ready    chan struct{} // holds a value when the handler should write

	mu       sync.Mutex
	items    []item
	inFlight int  // the calls that are neither parked nor answered
	closed   bool // the handler has returned
}

type item struct {
	*pb.BatchResponse_Item
	account account
	charged int // bytes
}

func (b *batch) newCall(index uint32, user *access.User, req *pb.Request, abandoned <-chan struct{}) *sequencer.Call {
	a := account{user: cmp.Or(user, localUser).Name, queries: request.Is(req, request.Query)}
	parked := false
	return &sequencer.Call{
		User:      user,
		Request:   req,
		Abandoned: abandoned,
		Parked: func() {
			parked = true
			b.add(item{BatchResponse_Item: &pb.BatchResponse_Item{Index: index}}, true)
		},
		Reply: func(resp *pb.Response) {
			resp, charged := b.receiver.admit(a, resp)
			b.add(item{&pb.BatchResponse_Item{Index: index, Response: resp}, a, charged}, !parked)
		},
	}
}

// admit returns the response to send in place of resp, and the bytes that it has charged for it.
func (rc *receiver) admit(a account, resp *pb.Response) (_ *pb.Response, charged int) {
	// The follower's clients would take this for the end of their own engine.
	if e := resp.GetError(); e.GetReason() == pb.Reason_REASON_STOPPED {
		return pb.Errorf(pb.Reason_REASON_OUTCOME_UNKNOWN, "the leader has stopped: %s", e.Message).Response(), 0
	}
	size := proto.Size(resp)
	grantsOneLock := resp.GetAcquire().GetLease() != nil // limited by the length of a name
	if size <= smallResponseBytes || grantsOneLock {
		return resp, 0
	}
	if rc.charge(a, size) {
		return resp, size
	}
	err := access.OverloadError("buffered_bytes", maxBufferedBytes)
	if !a.queries {
		err = pb.Errorf(pb.Reason_REASON_OUTCOME_UNKNOWN, "the response was dropped: %v", err)
	}
	return err.Response(), 0
}

// add queues an item. Small items wait until no call is in flight, so that they share a packet.
func (b *batch) add(it item, wasInFlight bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		b.receiver.release(it)
		return
	}
	b.items = append(b.items, it)
	if wasInFlight {
		b.inFlight--
	}
	if (b.inFlight == 0 || it.charged > 0) && len(b.ready) == 0 {
		b.ready <- struct{}{}
	}
}

func (b *batch) take() []item {
	b.mu.Lock()
	defer b.mu.Unlock()
	items := b.items
	b.items = nil
	return items
}

// writeTo writes the queued items, and returns the number of calls that they answer.
func (b *batch) writeTo(w io.Writer) (answered int) {
	for _, it := range b.take() {
		_, _ = protodelim.MarshalTo(w, it.BatchResponse_Item) // on failure, the request's context is done
		b.receiver.release(it)
		if it.Response != nil {
			answered++
		}
	}
	return answered
}

// close releases the items that were not written, and drops later ones.
func (b *batch) close() {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
	for _, it := range b.take() {
		b.receiver.release(it)
	}
}
