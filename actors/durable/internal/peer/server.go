package peer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"sync"

	"github.com/google/uuid"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/internal/account"
)

const (
	// maxStreams limits the requests on one connection. It is above what the quotas allow, because
	// each forwarded long poll occupies a stream, and keepalives must not wait for a free one.
	maxStreams = 1 << 21
	// maxUnreadBytes limits the request bodies of a connection that no handler has read yet.
	maxUnreadBytes = 1 << 20
)

// An Audience is who may send a kind of request. The ID of a removed member is in none.
type Audience int

const (
	// Anyone includes members of other clusters or of none, if they have a valid certificate.
	Anyone Audience = iota
	// SameCluster includes the members of this cluster that this member's table of members does not
	// list yet.
	SameCluster
	// KnownMembers are those in the table.
	KnownMembers
)

// A Handler serves a request. An error refuses it, and must be returned before the handler has
// written anything or had any effect.
type Handler func(w http.ResponseWriter, r *http.Request, from Sender) error

// A Server answers the requests of other members.
type Server struct {
	config   Config
	dialer   *Dialer
	listener net.Listener
	mux      *http.ServeMux
	http     *http.Server

	mu      sync.Mutex
	closed  bool
	running sync.WaitGroup // the handlers and the accept loop
}

type connKey struct{}

// Listen binds an address. The caller must register its handlers, call Start, and later Close.
func Listen(address string, config Config) (*Server, error) {
	l, err := config.Network.Listen(address)
	if err != nil {
		return nil, fmt.Errorf("listening for other members: %w", err)
	}
	s := &Server{config: config, dialer: NewDialer(config), mux: http.NewServeMux()}
	var accounts account.Filter
	if config.TLS == nil && !config.AllAccounts {
		accounts = account.NewFilter(l, config.Logger)
	}
	s.listener = &listener{Listener: l, config: &s.config, accounts: accounts}

	accepted := protocols()
	accepted.SetHTTP1(true) // to tell a client that it has the wrong port
	// There are no read and write timeouts, because Raft's stream never ends.
	s.http = &http.Server{
		Handler:   http.HandlerFunc(s.serve),
		Protocols: accepted,
		ErrorLog:  slog.NewLogLogger(config.Logger.Handler(), slog.LevelDebug),
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, connKey{}, c)
		},
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams:          maxStreams,
			MaxReadFrameSize:              maxFrameBytes,
			MaxReceiveBufferPerConnection: maxUnreadBytes,
			MaxReceiveBufferPerStream:     maxUnreadBytes / 2,
			SendPingTimeout:               4 * config.Timeout,
			PingTimeout:                   4 * config.Timeout,
			// As on the clients' port, an empty table cannot be used to crash the process (GO-2026-6617).
			MaxEncoderHeaderTableSize: 1,
		},
	}
	return s, nil
}

// Dialer returns the dialer that all parts of this member share.
func (s *Server) Dialer() *Dialer { return s.dialer }

// Handle registers the handler of a path.
func (s *Server) Handle(path string, audience Audience, handle Handler) {
	s.mux.HandleFunc("POST "+path, func(w http.ResponseWriter, r *http.Request) {
		conn := r.Context().Value(connKey{}).(*inboundConn)
		from, err := s.authenticate(conn, r.Header)
		if err == nil {
			err = s.authorize(from, audience)
		}
		if err == nil {
			conn.endHandshake()
			err = handle(w, r, from)
		}
		if err == nil {
			return
		}
		// The founders of a cluster do not start all at once, and a sender may just have given up.
		if !errors.Is(err, errNotJoined) && r.Context().Err() == nil {
			s.config.Logger.Warn("refused a request from a member",
				"member", from.Name, "from", r.RemoteAddr, "error", err)
		}
		http.Error(w, err.Error(), http.StatusForbidden)
	})
}

// Start accepts connections in the background. It calls fail if it can accept no more.
func (s *Server) Start(fail func(error)) {
	s.running.Go(func() {
		if err := s.http.Serve(s.listener); err != http.ErrServerClosed {
			fail(fmt.Errorf("accepting connections from other members: %w", err))
		}
	})
}

// Close closes the listener and all connections, and waits for the handlers.
func (s *Server) Close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	_ = s.http.Close()
	s.running.Wait()
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		panic(http.ErrAbortHandler)
	}
	s.running.Add(1)
	s.mu.Unlock()
	defer s.running.Done()

	w.Header().Set(FormatHeader, strconv.Itoa(member.Format))
	// Browsers cannot speak HTTP/2 without TLS, so a web page cannot reach a member on loopback.
	if _, pattern := s.mux.Handler(r); pattern == "" || r.ProtoMajor != 2 {
		http.Error(w, "this port is for cluster members", http.StatusNotFound)
		return
	}
	s.mux.ServeHTTP(w, r)
}

// authenticate returns the sender of a request, and an error unless the request is meant for this
// member and the sender is who it claims to be.
func (s *Server) authenticate(conn *inboundConn, h http.Header) (Sender, error) {
	self := s.config.Self
	from, to := parseSender(h)
	if errors.Is(conn.denied, account.ErrDenied) {
		return from, fmt.Errorf("member %q %w; give the members certificates with Cluster.TLS, or admit every "+
			"local account with Cluster.AllAccounts", self.Name, conn.denied)
	}
	if conn.denied != nil {
		_ = conn.Close() // the next connection gets a new lookup
		return from, conn.denied
	}
	if err := checkFormat(h); err != nil {
		return from, fmt.Errorf("member %q rejects %q: %w", self.Name, from.Name, err)
	}
	if conn.tls != nil {
		if err := checkCertificate(conn.tls, from.Name); err != nil {
			return from, err
		}
	}
	if known, ok := s.config.Members().Find(from.ID); from.ID == 0 || (ok && known.Name != from.Name) {
		return from, fmt.Errorf("member %q does not have the ID %x", from.Name, from.ID)
	}
	if to != 0 && to != self.ID {
		return from, fmt.Errorf("this is member %v, not %x; either two members have the same address, "+
			"or one has lost its disk and must be replaced", self, to)
	}
	return from, nil
}

var errNotJoined = errors.New("has not joined a cluster yet")

// authorize returns an error unless a sender is in an audience.
func (s *Server) authorize(from Sender, audience Audience) error {
	self := s.config.Self
	table := s.config.Members()
	cluster := s.config.Cluster()
	_, known := table.Find(from.ID)
	switch {
	case table.IsRemoved(from.ID):
		return from.checkNotRemoved(table)
	case audience == Anyone:
		return nil
	case from.Name == self.Name:
		return fmt.Errorf("two members are named %q", self.Name)
	case cluster == uuid.Nil:
		return fmt.Errorf("member %q %w", self.Name, errNotJoined)
	case from.Cluster != cluster:
		return fmt.Errorf("member %q belongs to cluster %v, not %v", self.Name, cluster, from.Cluster)
	case audience == KnownMembers && !known:
		return fmt.Errorf("%v is not a member of this cluster", from.Member)
	}
	return from.checkNotRemoved(table)
}
