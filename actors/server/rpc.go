package server

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/actors/server/internal/memory"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file registers an RPC for Connect, gRPC and plain JSON. It wraps Connect's handlers, so that
// each request body is read within its user's memory limit, and so that curl can read a stream.

const jsonType = "application/json"

// A sendFunc sends one message of a stream. Setting last saves a network write: the message is
// flushed together with the end of the stream.
type sendFunc func(m proto.Message, last bool) error

// handleUnary registers a unary RPC whose requests have the same type as prototype.
func handleUnary[Req proto.Message](mux *http.ServeMux, procedure string, prototype Req,
	handle func(context.Context, Req) (proto.Message, error),
) {
	handler := connect.NewUnaryHandlerSimple(procedure, func(ctx context.Context, in *inbound) (*outbound, error) {
		x := exchangeOf(ctx)
		req, err := decode(x, in, prototype)
		if err != nil {
			return nil, rpcError(err)
		}
		out, err := handle(ctx, req)
		if err != nil {
			return nil, rpcError(err)
		}
		return &outbound{out, x}, nil
	}, handlerOptions)

	mux.HandleFunc("POST "+procedure, func(w http.ResponseWriter, r *http.Request) {
		if _, err := readRequest(r, jsonType, "application/proto"); err != nil {
			writeError(w, r, err)
			return
		}
		handler.ServeHTTP(w, r)
	})
}

// handleStream registers a server-streaming RPC whose requests have the same type as prototype.
func handleStream[Req proto.Message](mux *http.ServeMux, procedure string, prototype Req,
	handle func(context.Context, Req, sendFunc) error,
) {
	serve := func(ctx context.Context, in *inbound, write func(*outbound) error) error {
		x := exchangeOf(ctx)
		req, err := decode(x, in, prototype)
		if err != nil {
			return rpcError(err)
		}
		err = handle(ctx, req, func(m proto.Message, last bool) error {
			defer x.buffer.Release()
			if err := write(&outbound{m, x}); err != nil {
				return err
			}
			if last {
				return nil
			}
			return x.response.Flush()
		})
		if err != nil {
			return rpcError(err)
		}
		return nil
	}
	handler := connect.NewServerStreamHandlerSimple(procedure,
		func(ctx context.Context, in *inbound, stream *connect.ServerStream[outbound]) error {
			return serve(ctx, in, stream.Send)
		}, handlerOptions)

	mux.HandleFunc("POST "+procedure, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Accel-Buffering", "no") // reverse proxies must not hold messages back
		body, err := readRequest(r, jsonType, "application/connect+json", "application/connect+proto")
		contentType := r.Header.Get("Content-Type") // readRequest has normalized it
		switch {
		case err != nil:
			writeError(w, r, err)
		case contentType == jsonType:
			in := &inbound{body, unmarshalJSON}
			out := &lineWriter{w: w}
			if err := serve(r.Context(), in, out.write); err != nil {
				out.fail(r, err)
			}
		case isGRPC(contentType):
			// gRPC needs Connect's flushes. Without them, net/http would add a Content-Length.
			handler.ServeHTTP(w, r)
		default:
			handler.ServeHTTP(manualFlush{w}, r)
		}
	})
}

var handlerOptions = connect.WithHandlerOptions(
	connect.WithCodec(jsonCodec{}),
	connect.WithCodec(binaryCodec{}),
	connect.WithCompression("gzip", nil, nil), // disabled: messages are small
	connect.WithReadMaxBytes(memory.MaxRequestBytes),
)

func isGRPC(contentType string) bool { return strings.HasPrefix(contentType, "application/grpc") }

// readRequest buffers and returns the body of r, which must be gRPC or have one of the given
// content types. It also normalizes the Content-Type header, because Connect would decode
// "application/json; charset=utf-8" with its own lenient codec.
func readRequest(r *http.Request, contentTypes ...string) ([]byte, error) {
	contentType, _, _ := strings.Cut(r.Header.Get("Content-Type"), ";")
	contentType = strings.ToLower(strings.TrimSpace(contentType))
	if !slices.Contains(contentTypes, contentType) && !isGRPC(contentType) {
		return nil, pb.Errorf(pb.Reason_REASON_INVALID_ARGUMENT,
			"unsupported Content-Type %q: use %s or gRPC", contentType, strings.Join(contentTypes, ", "))
	}
	r.Header.Set("Content-Type", contentType)

	x := exchangeOf(r.Context())
	body, err := x.readBody()
	if err != nil {
		return nil, err
	}
	x.body.Reset(body)
	r.Body = io.NopCloser(&x.body)
	return body, nil
}

// manualFlush suppresses the flush that Connect performs after every message.
type manualFlush struct{ http.ResponseWriter }

func (manualFlush) Flush() {}

// A lineWriter writes a stream as one JSON message per line, which curl and jq can read. Connect's
// own streams have binary framing.
type lineWriter struct {
	w       http.ResponseWriter
	started bool
}

func (l *lineWriter) write(m *outbound) error {
	line, err := jsonCodec{}.Marshal(m)
	if err != nil {
		return err
	}
	if !l.started {
		l.started = true
		l.w.Header().Set("Content-Type", "application/x-ndjson")
	}
	_, err = l.w.Write(append(line, '\n'))
	return err
}

// fail ends the stream with an ordinary error response or, once the status has been sent, with the
// line {"error": {"reason": ...}}.
func (l *lineWriter) fail(r *http.Request, err error) {
	if !l.started {
		writeError(l.w, r, err)
		return
	}
	_ = l.write(&outbound{asError(err).Response(), exchangeOf(r.Context())})
}
