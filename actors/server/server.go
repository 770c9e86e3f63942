// Package server serves an engine over the network (section A of docs/RULES.md).
//
// One port carries the LockService and AdminService over Connect and gRPC, gRPC health and
// reflection, the probes /healthz and /readyz, and the web console. The server keeps no client
// state: it authenticates a request, checks the user's role, and passes the request to the
// sequencer of the current leader.
package server

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/durable"
)

const (
	// maxRequestBytes limits the body of an RPC.
	maxRequestBytes = 4 << 20
	// maxBatchRequests limits the requests in one Batch.
	maxBatchRequests = 1024
	// maxBatchLargeReads limits the List and Get requests among them. Keepalives wait while the
	// sequencer builds their responses.
	maxBatchLargeReads = 16
	// maxStreams limits the concurrent calls on one HTTP/2 connection.
	maxStreams = 1000

	// readTimeout limits the time for a request to arrive.
	readTimeout = 10 * time.Second
	// writeTimeout limits the time for a response, or one message of Watch or Backup, to be
	// produced and read. It exceeds readTimeout plus leaderWait plus the longest poll (A2).
	writeTimeout = 45 * time.Second
	// idleTimeout is how long a connection without calls stays open.
	idleTimeout = 2 * time.Minute
	// pingTimeout is how long an HTTP/2 client may be silent before it is pinged, and how long it
	// then has to respond.
	pingTimeout = 5 * time.Second
)

// Config configures a Server. The zero value serves an in-memory engine without authentication,
// which is safe only on a loopback address.
type Config struct {
	// Authenticate identifies the user of a request. The text of its error is sent to the client.
	// It is called concurrently, and again before each message of Watch and Backup. If it is nil,
	// every request comes from an unnamed admin and must address localhost or an IP address.
	Authenticate func(*http.Request) (User, error)
	// Journal is the engine's journal, if it has one. It enables backups, cluster actions and
	// forwarding to the leader.
	Journal *durable.Journal
	// Logger receives admin actions and connection errors. The default discards them.
	Logger *slog.Logger
	// Metrics, if set, serves GET /metrics without authentication.
	Metrics http.Handler
}

// A Server serves one engine. Its methods are safe for concurrent use.
type Server struct {
	engine  *actors.Engine
	config  Config
	public  *http.Server
	members *http.Server // serves the calls that other members forward
	peers   *peers

	stopping context.Context // canceled by Shutdown and Close
	stop     context.CancelFunc
}

// New returns a server for engine. The caller remains responsible for stopping the engine.
func New(engine *actors.Engine, config Config) *Server {
	config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	s := &Server{engine: engine, config: config, peers: newPeers(config.Journal.Dial)}
	s.stopping, s.stop = context.WithCancel(context.Background())

	rpcs := http.NewServeMux()
	s.registerRequests(rpcs)
	s.registerAdmin(rpcs)
	registerReflection(rpcs)
	s.members = s.httpServer(authenticated(forwardedUser, rpcs))

	public := http.NewServeMux()
	public.Handle("/", authenticated(s.authenticate, rpcs))
	s.registerProbes(public)
	s.registerConsole(public)
	if config.Metrics != nil {
		public.Handle("GET /metrics", config.Metrics)
	}
	s.public = s.httpServer(sameOrigin(public))
	return s
}

func (s *Server) httpServer(handler http.Handler) *http.Server {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(true)
	protocols.SetUnencryptedHTTP2(true)
	return &http.Server{
		Handler:      handler,
		Protocols:    protocols,
		ReadTimeout:  readTimeout,
		WriteTimeout: writeTimeout,
		IdleTimeout:  idleTimeout,
		ErrorLog:     slog.NewLogLogger(s.config.Logger.Handler(), slog.LevelWarn),
		HTTP2: &http.HTTP2Config{
			SendPingTimeout:      pingTimeout,
			PingTimeout:          pingTimeout,
			MaxConcurrentStreams: maxStreams,
		},
	}
}

// Serve accepts HTTP/1.1 and HTTP/2 connections from clients. For TLS, pass a listener whose
// NextProtos are "h2" and "http/1.1". After Shutdown or Close it returns [http.ErrServerClosed].
func (s *Server) Serve(l net.Listener) error { return s.public.Serve(l) }

// ServeMembers is like Serve for the calls that other members forward. Every member of a cluster
// must run it. Config.Journal must have been opened with a [durable.Cluster].
func (s *Server) ServeMembers() error { return s.members.Serve(s.config.Journal.Calls()) }

// Shutdown stops accepting calls, fails parked polls and watches with REASON_STOPPED, and waits
// for the other calls to finish. If ctx ends first, it closes their connections and returns the
// context's error. Sessions and queued requests are unaffected (A2).
func (s *Server) Shutdown(ctx context.Context) error {
	s.stop()
	members := make(chan error, 1)
	go func() { members <- s.members.Shutdown(ctx) }()
	err := s.public.Shutdown(ctx)
	err = cmp.Or(err, <-members)
	return cmp.Or(err, s.Close())
}

// Close closes all listeners and connections immediately.
func (s *Server) Close() error {
	s.stop()
	defer s.peers.client.CloseIdleConnections()
	return errors.Join(s.public.Close(), s.members.Close())
}
