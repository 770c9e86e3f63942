package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const jsonType = "application/json"

// A sendFunc sends one message of a stream. Setting last saves a network write: the message is
// flushed together with the end of the stream.
type sendFunc func(m proto.Message, last bool) error

// handleUnary registers a unary RPC whose requests have the same type as prototype.
func handleUnary[Req proto.Message](mux *http.ServeMux, procedure string, prototype Req,
	handle func(context.Context, Req) (proto.Message, error),
) {
	handler := connect.NewUnaryHandlerSimple(procedure, func(ctx context.Context, in *payload) (*payload, error) {
		if in.err != nil {
			return nil, rpcError(in.err)
		}
		out, err := handle(ctx, in.Message.(Req))
		if err != nil {
			return nil, rpcError(err)
		}
		return &payload{Message: out}, nil
	}, handlerOptions(prototype))

	mux.HandleFunc("POST "+procedure, func(w http.ResponseWriter, r *http.Request) {
		if _, err := readRequest(w, r, jsonType, "application/proto"); err != nil {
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
	serve := func(ctx context.Context, in *payload, write func(*payload) error) error {
		if in.err != nil {
			return rpcError(in.err)
		}
		err := handle(ctx, in.Message.(Req), func(m proto.Message, last bool) error {
			if err := write(&payload{Message: m}); err != nil || last {
				return err
			}
			return exchangeOf(ctx).response.Flush()
		})
		if err != nil {
			return rpcError(err)
		}
		return nil
	}
	handler := connect.NewServerStreamHandlerSimple(procedure,
		func(ctx context.Context, in *payload, stream *connect.ServerStream[payload]) error {
			return serve(ctx, in, stream.Send)
		}, handlerOptions(prototype))

	mux.HandleFunc("POST "+procedure, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Accel-Buffering", "no") // reverse proxies must not hold messages back
		body, err := readRequest(w, r, jsonType, "application/connect+json", "application/connect+proto")
		switch contentType := r.Header.Get("Content-Type"); {
		case err != nil:
			writeError(w, r, err)
		case contentType == jsonType:
			in, out := &payload{Message: prototype.ProtoReflect().New().Interface()}, &lineWriter{w: w}
			_ = jsonCodec{}.Unmarshal(body, in)
			if err := serve(r.Context(), in, out.write); err != nil {
				out.fail(r, err)
			}
		case isGRPC(contentType):
			handler.ServeHTTP(w, r) // without a flush, net/http would add a Content-Length
		default:
			handler.ServeHTTP(manualFlush{w}, r)
		}
	})
}

func handlerOptions(prototype proto.Message) connect.HandlerOption {
	requestType := prototype.ProtoReflect().Type()
	return connect.WithHandlerOptions(
		connect.WithCodec(jsonCodec{}),
		connect.WithCodec(binaryCodec{}),
		connect.WithCompression("gzip", nil, nil), // disabled: messages are small
		connect.WithReadMaxBytes(maxRequestBytes),
		connect.WithRequestInitializer(func(_ connect.Spec, in any) error {
			in.(*payload).Message = requestType.New().Interface()
			return nil
		}),
	)
}

func isGRPC(contentType string) bool { return strings.HasPrefix(contentType, "application/grpc") }

// readRequest buffers and returns the body of r, which must be gRPC or have one of the given
// content types. It also normalizes the Content-Type header, because Connect would decode
// "application/json; charset=utf-8" with its own lenient codec.
func readRequest(w http.ResponseWriter, r *http.Request, contentTypes ...string) ([]byte, error) {
	contentType, _, _ := strings.Cut(r.Header.Get("Content-Type"), ";")
	contentType = strings.ToLower(strings.TrimSpace(contentType))
	if !slices.Contains(contentTypes, contentType) && !isGRPC(contentType) {
		return nil, pb.Errorf(pb.Reason_REASON_INVALID_ARGUMENT,
			"unsupported Content-Type %q: use %s or gRPC", contentType, strings.Join(contentTypes, ", "))
	}
	r.Header.Set("Content-Type", contentType)

	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxRequestBytes))
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, pb.Errorf(pb.Reason_REASON_LIMIT_EXCEEDED,
			"request body exceeds the limit of %d bytes", maxRequestBytes)
	}
	if err != nil {
		return nil, pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "read request body: %v", err)
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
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

func (l *lineWriter) write(m *payload) error {
	line, err := jsonCodec{}.Marshal(m)
	if err != nil {
		return err
	}
	if !l.started {
		l.started = true
		l.w.Header().Set("Content-Type", "application/x-ndjson")
	}
	_, err = fmt.Fprintf(l.w, "%s\n", line)
	return err
}

// fail ends the stream with an ordinary error response or, once the status has been sent, with the
// line {"error": {"reason": ...}}.
func (l *lineWriter) fail(r *http.Request, err error) {
	if !l.started {
		writeError(l.w, r, err)
		return
	}
	_ = l.write(&payload{Message: asError(err).Response()})
}
