//go:build linux

package e2e

import (
	"bytes"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

// A faultyLink is a proxy between one job and the server.
type faultyLink struct {
	address string
	forward http.Handler
	down    atomic.Bool                   // fails all calls
	refusal atomic.Pointer[connect.Error] // the response to MarkDone, if not nil

	mu              sync.RWMutex // held for reading during a periodic keepalive
	dropsKeepAlives bool
}

func newFaultyLink(t *testing.T, target string) *faultyLink {
	link := &faultyLink{forward: &httputil.ReverseProxy{
		Rewrite:  func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: target}) },
		ErrorLog: log.New(io.Discard, "", 0),
	}}
	server := httptest.NewServer(link)
	t.Cleanup(server.Close)
	link.address = server.Listener.Addr().String()
	return link
}

// dropKeepAlives makes the periodic keepalives fail. When it returns, none is on its way to the
// server. The urgent keepalive with which a job confirms its leases still passes.
func (l *faultyLink) dropKeepAlives() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dropsKeepAlives = true
}

// refuseRecords makes MarkDone fail.
func (l *faultyLink) refuseRecords(code connect.Code, reason pb.Reason) {
	cause := pb.Errorf(reason, "the record is refused")
	refusal := connect.NewError(code, cause)
	detail, _ := connect.NewErrorDetail(cause) // fails only for an invalid message
	refusal.AddDetail(detail)
	refusal.Meta().Set("Lkactor-Reason", reason.String())
	l.refusal.Store(refusal)
}

func (l *faultyLink) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	requests, err := peekRequests(r)
	if err != nil || l.down.Load() {
		w.WriteHeader(http.StatusBadGateway)
		return
	}
	isRecord := func(req *pb.Request) bool { return req.GetMarkDone() != nil }
	if refusal := l.refusal.Load(); refusal != nil && slices.ContainsFunc(requests, isRecord) {
		_ = connect.NewErrorWriter().Write(w, r, refusal)
		return
	}
	isAwaited := func(req *pb.Request) bool { return req.GetKeepAlive() == nil || req.GetKeepAlive().Urgent }
	if len(requests) > 0 && !slices.ContainsFunc(requests, isAwaited) {
		l.mu.RLock()
		defer l.mu.RUnlock()
		if l.dropsKeepAlives {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
	}
	l.forward.ServeHTTP(w, r)
}

// peekRequests returns the requests in a call of KeepAlive, MarkDone or Batch, and none for other
// calls. The body can be read again.
func peekRequests(r *http.Request) ([]*pb.Request, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	r.Body = io.NopCloser(bytes.NewReader(body))

	unmarshal := proto.Unmarshal
	contentType := r.Header.Get("Content-Type")
	if strings.HasSuffix(contentType, "json") {
		unmarshal = protojson.Unmarshal
	}
	if strings.HasPrefix(contentType, "application/connect+") {
		const envelopeBytes = 5
		body = body[envelopeBytes:]
	}
	switch r.URL.Path {
	case pbconnect.LockServiceKeepAliveProcedure:
		req := new(pb.KeepAliveRequest)
		return []*pb.Request{{Op: &pb.Request_KeepAlive{KeepAlive: req}}}, unmarshal(body, req)
	case pbconnect.LockServiceMarkDoneProcedure:
		req := new(pb.MarkDoneRequest)
		return []*pb.Request{{Op: &pb.Request_MarkDone{MarkDone: req}}}, unmarshal(body, req)
	case pbconnect.LockServiceBatchProcedure:
		batch := new(pb.BatchRequest)
		err := unmarshal(body, batch)
		return batch.Requests, err
	}
	return nil, nil
}
