package server

import (
	"context"
	"fmt"
	"net/http"

	"connectrpc.com/connect"
	"connectrpc.com/grpchealth"
	"connectrpc.com/grpcreflect"

	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

// maxProbeBytes limits a health or reflection request.
const maxProbeBytes = 4 << 10

// registerProbes registers the health checks, which need no authentication.
func (s *Server) registerProbes(mux *http.ServeMux) {
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		select {
		case <-s.engine.Done():
			http.Error(w, "engine has stopped", http.StatusServiceUnavailable)
		default:
		}
	})
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if err := s.ready(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	readLimit := connect.WithReadMaxBytes(maxProbeBytes)
	noGzip := connect.WithCompression("gzip", nil, nil)
	mux.Handle(grpchealth.NewHandler(healthChecker{s}, readLimit, noGzip))
}

// ready returns nil if this member can get a request served. Unauthenticated clients can trigger
// this check, so it must not use the disk, the network or the sequencer.
func (s *Server) ready() error {
	select {
	case <-s.engine.Done():
		return errStopping()
	default:
	}
	if s.member == nil {
		return nil
	}
	return s.member.Ready()
}

// healthChecker reports readiness through the gRPC health protocol.
type healthChecker struct{ server *Server }

func (h healthChecker) Check(_ context.Context, req *grpchealth.CheckRequest) (*grpchealth.CheckResponse, error) {
	if req.Service != "" && req.Service != pbconnect.LockServiceName && req.Service != pbconnect.AdminServiceName {
		return nil, connect.NewError(connect.CodeNotFound, fmt.Errorf("unknown service %q", req.Service))
	}
	if h.server.ready() != nil {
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
			x := exchangeOf(r.Context())
			end, err := x.startWatch()
			if err != nil {
				writeError(w, r, err)
				return
			}
			defer end()
			stop := x.extendInBackground()
			defer stop()
			// Clone the request, because Connect modifies its header while extend may be reading
			// it.
			handler.ServeHTTP(w, r.Clone(r.Context()))
		})
	}
	readLimit := connect.WithReadMaxBytes(maxProbeBytes)
	register(grpcreflect.NewHandlerV1(reflector, readLimit))
	register(grpcreflect.NewHandlerV1Alpha(reflector, readLimit))
}
