// Package server serves an engine over the network. See docs/reference/protocol.md for the API.
//
// One port carries the LockService and AdminService over Connect and gRPC, gRPC health and
// reflection, the probes /healthz and /readyz, and the web console. The server keeps no client
// state: it authenticates a request, checks the user's role, and passes the request to the engine.
// On a follower, the engine forwards it to the leader. The engine either answers a request or parks
// it, which means that it holds the request as a long poll and answers later.
package server

import (
	"cmp"
	"context"
	"log"
	"log/slog"
	"math"
	"net"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/internal/throttle"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

const (
	// maxHeaderBytes limits the headers of a client's request, and maxFrameBytes an HTTP/2 frame.
	maxHeaderBytes = 16 << 10
	maxFrameBytes  = 16 << 10
	// maxBatchRequests limits the requests in one Batch.
	maxBatchRequests = 1024
	// maxBatchLargeReads limits the List and Get requests in one Batch, because they delay the
	// responses to the batch's other requests.
	maxBatchLargeReads = 16
	// maxStreams limits the concurrent calls on a client's HTTP/2 connection, and maxUnreadBytes
	// their unread bodies. net/http allocates both before any handler can check a limit. A gRPC
	// client with more waiters needs Batch, or a separate connection for keepalives.
	maxStreams     = 100
	maxUnreadBytes = 64 << 10

	// readTimeout limits the time for a request to arrive.
	readTimeout = 10 * time.Second
	// writeTimeout limits the time for a response, or one message of a stream, to be produced and
	// read. It exceeds readTimeout plus leaderWait plus the 20 s for which the long poll of an
	// acquire can be held open (A2).
	writeTimeout = 45 * time.Second
	// idleTimeout is how long a connection without calls stays open.
	idleTimeout = 2 * time.Minute
	// pingTimeout is how long an HTTP/2 client may be silent before it is pinged, and how long it
	// then has to respond.
	pingTimeout = 5 * time.Second
)

// A User is the authenticated sender of a request. It has a Name, Roles by lock-name prefix, and a
// Quota of type [actors.Quota]; see [access.User]. It must not be modified once it is in use.
type User = access.User

// A Role is a set of permissions on the locks with some prefix. See docs/guides/users.md.
type Role = access.Role

// Each role includes the ones before it. The zero value permits nothing.
const (
	// RoleViewer may inspect locks, sessions and events.
	RoleViewer Role = access.RoleViewer
	// RoleUser may also open sessions, acquire locks and use the store.
	RoleUser Role = access.RoleUser
	// RoleAdmin may also revoke leases.
	RoleAdmin Role = access.RoleAdmin
)

// Config configures a Server. The zero value has no authentication, and serves only the loopback
// clients that run under this process's account or as root.
type Config struct {
	// Authenticate identifies the user of a request. Clients send their API key in the header
	// "Authorization: Bearer KEY". If Authenticate returns an error or a nil user, the request is
	// rejected. The error's text is sent to the client.
	//
	// Authenticate is called concurrently, and repeatedly during Watch and other streams. If
	// it is nil, local requests from this process's account or root come from an admin without a
	// name, and others are denied. Package authfile has an implementation. The server keeps a small
	// record for every user name that it has seen.
	Authenticate func(*http.Request) (*User, error)
	// AllAccounts makes every account on this machine an admin if Authenticate is nil. Only Linux
	// can tell accounts apart. Elsewhere the server always admits all of them, and unless
	// AllAccounts is set, Serve logs a warning to Logger or else to [slog.Default].
	AllAccounts bool
	// Logger receives admin actions and, at a limited rate, denials and connection errors.
	// The default discards them.
	Logger *slog.Logger
	// Metrics, if set, serves GET /metrics to users with a role on the empty prefix.
	Metrics http.Handler
}

// A Server serves one engine. Its methods are safe for concurrent use.
type Server struct {
	engine *sequencer.Handle
	member sequencer.MemberJournal // nil for an in-memory engine
	config Config
	http   *http.Server

	conns    *conns
	usage    sync.Map           // of *userUsage, by user name
	warnings *slog.Logger       // throttled; see warningBurst
	recovery singleflight.Group // see backoff
	// Each WebSocket holds one unit of webSockets, so that Shutdown can wait by taking them all.
	webSockets *semaphore.Weighted

	stopping context.Context // canceled by Shutdown and Close
	stop     context.CancelFunc
}

// New returns a server for engine. If the engine has a journal, the server also offers backups and
// cluster actions, and the journal decides its readiness. The caller remains responsible for
// stopping the engine. New panics if engine is nil.
func New(engine *actors.Engine, config Config) *Server {
	if engine == nil {
		panic("server: nil engine")
	}
	hostLogger := config.Logger
	config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	s := &Server{engine: engine.Transport(), config: config}
	s.member, _ = s.engine.Journal().(sequencer.MemberJournal)
	s.stopping, s.stop = context.WithCancel(context.Background())
	s.conns = newConns()
	s.webSockets = semaphore.NewWeighted(math.MaxInt64)
	s.warnings = throttle.Logger(config.Logger,
		throttle.Config{Level: slog.LevelWarn, Burst: warningBurst, Interval: warningInterval})

	open := http.NewServeMux()
	protected := http.NewServeMux()
	s.registerProbes(open)
	registerConsole(open)
	s.registerRequests(protected)
	s.registerAdmin(protected)
	handleUnary(protected, pbconnect.LockServiceGetUserProcedure, new(pb.GetUserRequest), getUser)
	registerReflection(protected)
	if config.Metrics != nil {
		protected.Handle("GET /metrics", requireRole(access.RoleViewer, config.Metrics))
	}

	s.http = s.httpServer(s.routes(open, protected))
	if config.Authenticate == nil && !config.AllAccounts {
		identifyAccounts(s.http, hostLogger)
	}
	return s
}

func (s *Server) httpServer(handler http.Handler) *http.Server {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(true)
	protocols.SetUnencryptedHTTP2(true)
	return &http.Server{
		Handler:        handler,
		Protocols:      protocols,
		ReadTimeout:    readTimeout,
		WriteTimeout:   writeTimeout,
		IdleTimeout:    idleTimeout,
		MaxHeaderBytes: maxHeaderBytes,
		ConnContext:    s.conns.accept,
		ConnState:      s.conns.update,
		ErrorLog:       log.New(errorLog{s.warnings}, "", 0),
		HTTP2: &http.HTTP2Config{
			SendPingTimeout:               pingTimeout,
			PingTimeout:                   pingTimeout,
			MaxConcurrentStreams:          maxStreams,
			MaxReceiveBufferPerConnection: maxUnreadBytes,
			WriteByteTimeout:              writeTimeout,
			MaxReadFrameSize:              maxFrameBytes,
			// Keep the table of compressed headers empty; zero would select the default size. If Go
			// lacks the fix for GO-2026-6617, any client can crash the process by resizing a table
			// that has entries.
			MaxEncoderHeaderTableSize: 1,
		},
	}
}

// Serve accepts HTTP/1.1 and HTTP/2 connections from clients. For TLS, pass a listener whose
// NextProtos are "h2" and "http/1.1". After Shutdown or Close it returns [http.ErrServerClosed].
func (s *Server) Serve(l net.Listener) error {
	return s.http.Serve(&pacedListener{Listener: l, busy: runQueueIsLong, overloaded: s.engine.Overloaded})
}

// Shutdown stops accepting calls, fails waiting long polls and watches with REASON_STOPPED, and
// waits for the other calls to finish. If ctx ends first, it closes their connections and returns
// the context's error. Sessions and queued requests are unaffected.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stop()
	shutdownErr := s.http.Shutdown(ctx)
	socketErr := s.awaitWebSockets(ctx)
	closeErr := s.Close()
	return cmp.Or(shutdownErr, socketErr, closeErr)
}

// Close closes all listeners and connections immediately.
func (s *Server) Close() error {
	s.stop()
	defer s.conns.closeAll()
	return s.http.Close()
}
