//go:build integration

package browser

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A consoleServer is an engine and its server.
type consoleServer struct {
	t       *testing.T
	engine  *actors.Engine
	server  *server.Server
	journal *durable.Journal
	url     string
	dir     string // of a member of a cluster
}

func startServer(t *testing.T, journal actors.Journal, config server.Config) *consoleServer {
	system := systemtest.New(t)
	engine, err := actors.Start(system, actors.Config{Journal: journal, Inline: true, TokenFloor: actors.NoTokenFloor})
	must(t, err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	s := &consoleServer{
		t:      t,
		engine: engine,
		server: server.New(engine, config),
		url:    "http://" + l.Addr().String() + "/",
	}
	s.journal, _ = journal.(*durable.Journal)
	go s.server.Serve(l)
	t.Cleanup(s.stop)
	return s
}

func (s *consoleServer) member() sequencer.MemberJournal {
	return s.journal.Backend().(sequencer.MemberJournal)
}

func (s *consoleServer) stop() {
	_ = s.server.Close()
	_ = s.engine.Stop(context.Background())
	if s.journal != nil {
		_ = s.journal.Close()
	}
}

func (s *consoleServer) send(req *pb.Request) *pb.Response {
	s.t.Helper()
	resp, err := s.engine.Transport().RoundTrip(s.t.Context(), req)
	must(s.t, err)
	if err := resp.GetError(); err != nil {
		s.t.Fatal(err)
	}
	return resp
}

// start opens a session that holds or awaits a lock.
func (s *consoleServer) start(name, lock string) {
	s.t.Helper()
	id := s.send(openRequest(name, time.Hour, nil)).GetOpenSession().SessionId
	s.send(acquireRequest(&pb.AcquireRequest{SessionId: id, Seq: 1, Lock: lock}))
}

func (s *consoleServer) lock(name string) *pb.Lock {
	return s.send(&pb.Request{Op: &pb.Request_GetLock{GetLock: &pb.GetLockRequest{Lock: name}}}).GetGetLock().Lock
}

func (s *consoleServer) holder(lock string) *pb.Holder { return s.lock(lock).Holders[0] }

// byRole accepts the API key "ROLE" or "ROLE:PREFIX".
func byRole(r *http.Request) (*access.User, error) {
	key := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
	name, prefix, _ := strings.Cut(key, ":")
	role, err := access.ParseRole(name)
	if err != nil {
		return nil, errors.New("invalid API key")
	}
	return &access.User{Name: "ops", Roles: map[string]access.Role{prefix: role}, Quota: access.UserQuota()}, nil
}

// reservePorts returns the addresses of the members locks-1 to locks-3, and a listener on each.
func reservePorts() (addresses map[string]string, reserved []net.Listener) {
	addresses = make(map[string]string)
	for len(reserved) < 3 { // below the ephemeral range, so that the ports stay free
		port := 26_000 + rand.IntN(1000)
		l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
		if err != nil {
			continue
		}
		reserved = append(reserved, l)
		addresses[fmt.Sprint("locks-", len(reserved))] = l.Addr().String()
	}
	return addresses, reserved
}

// startCluster starts three members, and returns them with the leader first.
func startCluster(t *testing.T) []*consoleServer { return newCluster(t)() }

// newCluster returns a function like startCluster that uses the same directories in every call.
func newCluster(t *testing.T) (start func() []*consoleServer) {
	addresses, reserved := reservePorts()
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	return func() []*consoleServer {
		for _, l := range reserved {
			l.Close()
		}
		return startMembers(t, addresses, dirs)
	}
}

func startMembers(t *testing.T, addresses map[string]string, dirs []string) (members []*consoleServer) {
	for i, dir := range dirs {
		cluster := &durable.Cluster{Members: addresses, Timeout: 2 * time.Second}
		journal, err := durable.Open(dir, durable.Config{Member: fmt.Sprint("locks-", i+1), Cluster: cluster})
		must(t, err)
		s := startServer(t, journal, server.Config{})
		s.dir = dir
		members = append(members, s)
	}

	start := time.Now()
	for time.Since(start) < waitTimeout {
		for i, s := range members {
			if s.member().Leader() == s.member().Member() {
				members[0], members[i] = members[i], members[0]
				return members
			}
		}
		time.Sleep(20 * time.Millisecond)
	}
	t.Fatal("the cluster has no leader")
	return nil
}

// startGrowingCluster turns a single server into the member locks-1, and starts the servers locks-2
// and locks-3 without adding them. It returns locks-1.
func startGrowingCluster(t *testing.T) *consoleServer {
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	single, err := durable.Open(dirs[0], durable.Config{Member: "locks-1"})
	must(t, err)
	startServer(t, single, server.Config{}).stop()

	var servers []*consoleServer
	addresses, reserved := reservePorts()
	for i, l := range reserved {
		l.Close()
		cluster := &durable.Cluster{Members: addresses, Timeout: 2 * time.Second}
		journal, err := durable.Open(dirs[i], durable.Config{Member: fmt.Sprint("locks-", i+1), Cluster: cluster})
		must(t, err)
		servers = append(servers, startServer(t, journal, server.Config{}))
	}
	return servers[0]
}

// A proxy serves a console under a path of its own, and can hold up or fail its calls.
type proxy struct {
	url       string
	held      sync.RWMutex                  // calls wait while it is locked
	status    atomic.Int32                  // if set, calls fail with it
	failsRead atomic.Bool                   // if set, the next ReadHistory fails
	restarted atomic.Pointer[consoleServer] // if set, it gets all calls
}

// startProxy sends AdminService calls to admin, and all others to s.
func startProxy(t *testing.T, s, admin *consoleServer) *proxy {
	p := new(proxy)
	forward := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			target, _ := url.Parse(s.url)
			if strings.Contains(r.In.URL.Path, "AdminService") {
				target, _ = url.Parse(admin.url)
			}
			if next := p.restarted.Load(); next != nil {
				target, _ = url.Parse(next.url)
			}
			r.SetURL(target)
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) {
			w.WriteHeader(http.StatusBadGateway)
		},
	}
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			p.held.RLock()
			defer p.held.RUnlock()
			if status := int(p.status.Load()); status != 0 {
				http.Error(w, "<html>"+http.StatusText(status), status)
				return
			}
		}
		if strings.HasSuffix(r.URL.Path, "/ReadHistory") && p.failsRead.Swap(false) {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		forward.ServeHTTP(w, r)
	})
	front := httptest.NewServer(http.StripPrefix("/locks", handler))
	t.Cleanup(front.Close)
	p.url = front.URL + "/locks/"
	return p
}
