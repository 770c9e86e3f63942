//go:build linux

package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"github.com/coder/websocket"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/bench/internal/harness"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

// This file is the attacker: a separate process that floods the servers as one user, while the
// benchmark measures another user's latency. The attacks themselves are in attacks.go.

const (
	service    = "/lkactor.v1.LockService/"
	streamType = "application/connect+proto"
	// setupBatch is the number of requests per Batch while an attack builds up its state.
	setupBatch = 100
	// redialDelay is the pause before redialing. Without it, thousands of rejected connections
	// would load the kernel instead of the server.
	redialDelay = time.Second
)

// A tally counts the attacker's requests by outcome. Each request in a Batch counts.
type tally struct {
	Setup      int            // succeeded before the flood
	Served     int            // succeeded during the flood; for connection attacks, the connections
	Limits     map[string]int // rejected, by the name of the limit
	Dropped    int            // failed without naming a limit, as on a closed connection
	Unexpected string         // the first error which suggests that the attack is malformed
}

func (t tally) rejected() int {
	n := t.Dropped
	for _, count := range t.Limits {
		n += count
	}
	return n
}

func (t tally) limitNames() string {
	names := slices.Sorted(maps.Keys(t.Limits))
	return strings.Join(names, ", ")
}

// An attacker sends requests without any backoff. It shares the machine with the server, so it
// saves CPU time by encoding requests once and decoding only errors.
type attacker struct {
	plan
	http *http.Client

	mu    sync.Mutex
	tally tally
}

// attackerMain carries out a plan and prints the tally in JSON. Exiting ends the flood.
func attackerMain(encoded string) {
	a := &attacker{
		http:  &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: manyConns, DisableCompression: true}},
		tally: tally{Limits: make(map[string]int)},
	}
	check(json.Unmarshal([]byte(encoded), &a.plan))
	attacks[a.Attack].start(a)
	time.Sleep(a.Duration)
	a.mu.Lock()
	defer a.mu.Unlock()
	check(json.NewEncoder(os.Stdout).Encode(a.tally))
}

// check ends the attacker process if err is not nil.
func check(err error) {
	if err != nil {
		log.Fatal("attacker: ", err)
	}
}

var errDropped = &pb.Error{Reason: pb.Reason_REASON_OUTCOME_UNKNOWN}

// count records the outcome of one request. err is nil if the request succeeded.
func (a *attacker) count(err *pb.Error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err == nil {
		a.tally.Served++
		return
	}
	switch err.Reason {
	case pb.Reason_REASON_LIMIT_EXCEEDED:
		a.tally.Limits[err.Field]++
	case pb.Reason_REASON_OUTCOME_UNKNOWN, pb.Reason_REASON_NOT_LOGGED,
		pb.Reason_REASON_STALE_REQUEST, pb.Reason_REASON_REVISION_OUT_OF_RANGE:
		a.tally.Dropped++
	default:
		if a.tally.Unexpected == "" {
			a.tally.Unexpected = err.String()
		}
	}
}

// setup sends n requests in order and returns the responses of those that succeeded. Quotas may
// reject some of the requests, but at least one must succeed. setup must be called before any flood
// starts.
func (a *attacker) setup(n int, request func(i int) *pb.Request) (accepted []*pb.Response) {
	locks := pbconnect.NewLockServiceClient(a.http, "http://"+a.Endpoints[0])
	for requests := range slices.Chunk(generate(n, request), setupBatch) {
		check(harness.Retry(context.Background(), func(ctx context.Context) error {
			ctx, info := connect.NewClientContext(ctx)
			info.RequestHeader().Set("Authorization", "Bearer "+attackerKey)
			stream, err := locks.Batch(ctx, &pb.BatchRequest{Requests: requests})
			if err != nil {
				return err
			}
			defer stream.Close()
			for stream.Receive() {
				for _, item := range stream.Msg().Items {
					if err := item.Response.GetError(); err != nil {
						a.count(err)
					} else {
						accepted = append(accepted, item.Response)
					}
				}
			}
			return stream.Err()
		}))
	}
	if len(accepted) == 0 {
		log.Fatalf("attacker: the whole setup was rejected: %+v", a.tally)
	}
	a.tally.Setup += len(accepted)
	return accepted
}

func generate(n int, request func(i int) *pb.Request) []*pb.Request {
	requests := make([]*pb.Request, n)
	for i := range requests {
		requests[i] = request(i)
	}
	return requests
}

// A call is an encoded RPC.
type call struct {
	method      string
	contentType string
	body        []byte
}

func jsonCall(method string, m proto.Message) call {
	body, err := protojson.Marshal(m)
	check(err)
	return call{method: method, contentType: "application/json", body: body}
}

func streamCall(method string, m proto.Message) call {
	// A message of a Connect stream follows a byte of flags and its size.
	noFlags := []byte{0}
	size := uint32(proto.Size(m))
	envelope := binary.BigEndian.AppendUint32(noFlags, size)
	body, err := proto.MarshalOptions{}.MarshalAppend(envelope, m)
	check(err)
	return call{method: method, contentType: streamType, body: body}
}

func batchCall(n int, request func(i int) *pb.Request) call {
	return streamCall("Batch", &pb.BatchRequest{Requests: generate(n, request)})
}

func (c call) request(endpoint string) *http.Request {
	req, err := http.NewRequest(http.MethodPost, "http://"+endpoint+service+c.method, bytes.NewReader(c.body))
	check(err)
	req.Header.Set("Content-Type", c.contentType)
	req.Header.Set("Authorization", "Bearer "+attackerKey)
	return req
}

// spawn starts workers that call f in a loop. They are spread over all members.
func (a *attacker) spawn(workers int, f func(endpoint string, worker, round int)) {
	for worker := range workers {
		go func() {
			for round := 0; ; round++ {
				f(a.Endpoints[worker%len(a.Endpoints)], worker, round)
			}
		}()
	}
}

// flood starts workers that repeat c.
func (a *attacker) flood(workers int, c call) {
	a.spawn(workers, func(endpoint string, _, _ int) { a.send(c.request(endpoint)) })
}

// batchSize returns a different size for each worker, so that some batches fit any size limit.
func batchSize(largest, worker int) int {
	halvings := worker % 8
	return max(1, largest>>halvings)
}

// repeatBatches starts workers that send batches of up to largest copies of r.
func (a *attacker) repeatBatches(largest int, r *pb.Request) {
	var calls [batchConns]call
	for worker := range calls {
		calls[worker] = batchCall(batchSize(largest, worker), always(r))
	}
	a.spawn(len(calls), func(endpoint string, worker, _ int) {
		a.send(calls[worker].request(endpoint))
	})
}

// floodBatches is like repeatBatches, but calls request to build each request. Each worker counts n
// from 0.
func (a *attacker) floodBatches(workers, largest int, request func(worker, n int) *pb.Request) {
	a.spawn(workers, func(endpoint string, worker, round int) {
		size := batchSize(largest, worker)
		batch := batchCall(size, func(i int) *pb.Request { return request(worker, round*size+i) })
		a.send(batch.request(endpoint))
	})
}

// occupy opens connections, passes each to use, and replaces it when use returns.
func (a *attacker) occupy(conns int, use func(net.Conn)) {
	a.spawn(conns, func(endpoint string, _, _ int) {
		conn, err := net.Dial("tcp", endpoint)
		if err == nil {
			a.count(nil)
			use(conn)
			_ = conn.Close()
		}
		a.count(errDropped)
		time.Sleep(redialDelay)
	})
}

// repeatOnWebSocket opens a WebSocket, and repeats an encoded request until the socket fails.
func (a *attacker) repeatOnWebSocket(endpoint string, request []byte) {
	ctx := context.Background()
	header := http.Header{"Authorization": {"Bearer " + attackerKey}}
	ws, _, err := websocket.Dial(ctx, "http://"+endpoint+pb.WebSocketPath, &websocket.DialOptions{HTTPClient: a.http, HTTPHeader: header})
	if err != nil {
		return
	}
	defer func() { _ = ws.CloseNow() }()
	for ws.Write(ctx, websocket.MessageBinary, request) == nil {
		_, data, err := ws.Read(ctx)
		if err != nil {
			return
		}
		resp := new(pb.Response)
		check(proto.Unmarshal(data, resp))
		a.count(resp.GetError())
	}
}

// send makes a request and counts its outcomes.
func (a *attacker) send(req *http.Request) {
	resp, err := a.http.Do(req)
	if err != nil {
		a.count(errDropped)
		return
	}
	defer resp.Body.Close()
	switch {
	case resp.StatusCode == http.StatusServiceUnavailable:
		a.count(errDropped)
	case resp.StatusCode != http.StatusOK:
		body, _ := io.ReadAll(resp.Body)
		a.count(decodeError(body))
	case resp.Header.Get("Content-Type") == streamType:
		isBatch := req.URL.Path == service+"Batch"
		if err := a.readStream(resp.Body, isBatch); err != nil {
			a.count(errDropped)
		}
	default:
		a.count(nil)
	}
	_, _ = io.Copy(io.Discard, resp.Body)
}

// readStream counts the items of a Batch or the messages of a Watch.
func (a *attacker) readStream(r io.Reader, batch bool) error {
	var message []byte
	for {
		var envelope struct { // precedes each message of a Connect stream
			Last bool
			Size uint32
		}
		if err := binary.Read(r, binary.BigEndian, &envelope); err != nil {
			return err
		}
		message = slices.Grow(message[:0], int(envelope.Size))[:envelope.Size]
		if _, err := io.ReadFull(r, message); err != nil {
			return err
		}
		switch {
		case envelope.Last:
			var end struct{ Error json.RawMessage }
			err := json.Unmarshal(message, &end)
			if err == nil && end.Error != nil {
				a.count(decodeError(end.Error))
			}
			return nil
		case batch:
			a.countItems(message)
		default:
			a.count(nil)
		}
	}
}

// countItems counts the items of an encoded BatchResponse.
func (a *attacker) countItems(message []byte) {
	const (
		itemsField    = 1
		responseField = 2
		errorField    = 1
	)
	for {
		item, rest := field(message, itemsField)
		if item == nil {
			return
		}
		message = rest

		response, _ := field(item, responseField)
		var rejection *pb.Error
		if encoded, _ := field(response, errorField); encoded != nil {
			rejection = new(pb.Error)
			check(proto.Unmarshal(encoded, rejection))
		}
		a.count(rejection)
	}
}

// field returns the first nested message with the field number want, and the bytes that follow it.
// It returns nil if there is no such field.
func field(message []byte, want protowire.Number) (value, rest []byte) {
	for len(message) > 0 {
		number, _, size := protowire.ConsumeField(message)
		check(protowire.ParseError(size))
		if number == want {
			value, _ = protowire.ConsumeBytes(message[protowire.SizeTag(number):])
			return value, message[size:]
		}
		message = message[size:]
	}
	return nil, nil
}

// decodeError returns the detail of a Connect error in JSON.
func decodeError(body []byte) *pb.Error {
	var rpc struct {
		Details []struct{ Debug json.RawMessage }
	}
	detail := &pb.Error{Message: string(body)}
	err := json.Unmarshal(body, &rpc)
	if err == nil && len(rpc.Details) > 0 {
		check(protojson.Unmarshal(rpc.Details[0].Debug, detail))
	}
	return detail
}
