package server

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"connectrpc.com/connect"
	"connectrpc.com/grpchealth"
	"connectrpc.com/grpcreflect"

	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

const (
	// readyTimeout limits a readiness check.
	readyTimeout = time.Second
	// maxProbeBytes limits a health or reflection request.
	maxProbeBytes = 4 << 10
)

// registerProbes registers the health checks, which need no authentication.
func (s *Server) registerProbes(mux *http.ServeMux) {
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		select {
		case <-s.engine.Done():
			http.Error(w, "engine has stopped", http.StatusServiceUnavailable)
		default:
		}
	})
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		if err := s.ready(r.Context()); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	mux.Handle(grpchealth.NewHandler(healthChecker{s}, connect.WithReadMaxBytes(maxProbeBytes)))
}

// ready returns nil if a call to this member reaches a working leader.
func (s *Server) ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	return s.confirmLeader(ctx, identity{})
}

// confirmLeader performs a read, which only a leader with a quorum answers (E2). If id.forwarded
// is set, that leader must be this member.
func (s *Server) confirmLeader(ctx context.Context, id identity) error {
	_, err := s.attempt(ctx, id, &pb.Request{Op: &pb.Request_GetLock{GetLock: &pb.GetLockRequest{Lock: "readyz"}}})
	return err
}

// healthChecker reports readiness through the gRPC health protocol.
type healthChecker struct{ server *Server }

func (h healthChecker) Check(ctx context.Context, req *grpchealth.CheckRequest) (*grpchealth.CheckResponse, error) {
	if req.Service != "" && req.Service != pbconnect.LockServiceName && req.Service != pbconnect.AdminServiceName {
		return nil, connect.NewError(connect.CodeNotFound, fmt.Errorf("unknown service %q", req.Service))
	}
	if h.server.ready(ctx) != nil {
		return &grpchealth.CheckResponse{Status: grpchealth.StatusNotServing}, nil
	}
	return &grpchealth.CheckResponse{Status: grpchealth.StatusServing}, nil
}

func registerReflection(mux *http.ServeMux) {
	reflector := grpcreflect.NewStaticReflector(
		pbconnect.LockServiceName, pbconnect.AdminServiceName, grpchealth.HealthV1ServiceName)
	register := func(path string, handler http.Handler) {
		mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			// Tools keep this bidirectional stream open for as long as they run.
			response := http.NewResponseController(w)
			_, _ = response.SetReadDeadline(time.Time{}), response.SetWriteDeadline(time.Time{})
			handler.ServeHTTP(w, r)
		})
	}
	register(grpcreflect.NewHandlerV1(reflector, connect.WithReadMaxBytes(maxProbeBytes)))
	register(grpcreflect.NewHandlerV1Alpha(reflector, connect.WithReadMaxBytes(maxProbeBytes)))
}
