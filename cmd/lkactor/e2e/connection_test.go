//go:build linux && integration

package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors/testutil/logtest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

func TestWaitAndConnectTimeoutAreSeparate(t *testing.T) {
	sh, address := newServer(t)
	slow := newGateway(t, address, func(http.ResponseWriter, *http.Request) bool {
		time.Sleep(50 * time.Millisecond) // network delay
		return true
	})
	slow.Start()
	sh.run("lkactor run --server "+slow.Listener.Addr().String()+" --lock a --lock b --wait 1ms -- true", 0, "^$")
	sh.holder("--lock a")
	sh.await("lkactor run --lock a --connect-timeout 1s --wait 2s -- true || echo $?", `(?s)is locked.*\n75\n`)
}

func TestRunWarnsIfItsTTLIsTooShortForTheLatency(t *testing.T) {
	sh, address := newServer(t)
	far := newGateway(t, address, func(http.ResponseWriter, *http.Request) bool {
		time.Sleep(100 * time.Millisecond)
		return true
	})
	far.Start()
	run := "lkactor run --server " + far.Listener.Addr().String() + " --lock a"
	sh.run(run+" --ttl 9s -- true", 0, `^lkactor: the TTL is too short .* \(.*s\), .* use --ttl \d+s or more\n$`)
	sh.run(run+" --ttl 1m -- true", 0, "^$")
}

func writeRejection(w http.ResponseWriter, r *http.Request, code connect.Code, rejection *pb.Error) {
	detail, _ := connect.NewErrorDetail(rejection)
	err := connect.NewError(code, rejection)
	err.AddDetail(detail)
	w.Header().Set("Lkactor-Reason", rejection.Reason.String())
	_ = connect.NewErrorWriter().Write(w, r, err)
}

func TestRunRetriesRefusedSessionUntilConnectTimeout(t *testing.T) {
	sh, address := newServer(t)
	var refusals atomic.Int32
	gateway := newGateway(t, address, func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path != pbconnect.LockServiceOpenSessionProcedure || refusals.Add(-1) < 0 {
			return true
		}
		rejection := pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "overloaded")
		rejection.RetryAfter = durationpb.New(100 * time.Millisecond)
		writeRejection(w, r, connect.CodeUnavailable, rejection)
		return false
	})
	gateway.Start()
	run := "lkactor run --lock a --wait 0s --server " + gateway.Listener.Addr().String()

	refusals.Store(2)
	sh.run(run+" -- echo ran", 0, "^ran\n$")
	refusals.Store(1000)
	sh.await(run+" --connect-timeout 1s -- true || echo $?", `(?s)overloaded.*\n69\n`)
}

func TestRunExitsWith69WhenOverloaded(t *testing.T) {
	sh, address := newServer(t)
	for _, limit := range []string{"leases", "in_flight"} {
		gateway := newGateway(t, address, func(w http.ResponseWriter, r *http.Request) bool {
			if r.URL.Path != pbconnect.LockServiceAcquireProcedure {
				return true
			}
			rejection := &pb.Error{Reason: pb.Reason_REASON_LIMIT_EXCEEDED, Field: limit, Message: limit}
			writeRejection(w, r, connect.CodeResourceExhausted, rejection)
			return false
		})
		gateway.Start()
		flags := "--connect-timeout 1s --server " + gateway.Listener.Addr().String()
		sh.await("lkactor run --lock a "+flags+" -- true || echo $?", "(?s)"+limit+`.*\n69\n`)
	}
}

func TestOverloadIsNoConflict(t *testing.T) {
	sh, address := newServer(t)
	var refusals atomic.Int32 // that remain
	gateway := newGateway(t, address, func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path != pbconnect.LockServiceOpenSessionProcedure || refusals.Add(-1) < 0 {
			return true
		}
		rejection := pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "overloaded")
		rejection.RetryAfter = durationpb.New(10 * time.Millisecond)
		writeRejection(w, r, connect.CodeUnavailable, rejection)
		return false
	})
	gateway.Start()
	run := "lkactor run --lock a --wait 0s --conflict-exit-code 0 --server " + gateway.Listener.Addr().String()

	refusals.Store(5)
	sh.run(run+" -- echo ran", 0, "^ran\n$")
	refusals.Store(math.MaxInt32)
	sh.await(run+" --connect-timeout 1s -- echo ran || echo $?", `^lkactor: overloaded\nTry again later.*\n69\n$`)
}

func TestHTTPSProxy(t *testing.T) {
	sh, address := newServer(t)
	gateway := newGateway(t, address, func(http.ResponseWriter, *http.Request) bool { return true })
	gateway.StartTLS() // its certificate is for example.com
	sh.writePEM("ca.pem", "CERTIFICATE", gateway.Certificate().Raw)

	tunnel := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		out, err := net.Dial("tcp", gateway.Listener.Addr().String())
		if err != nil {
			return
		}
		defer out.Close()
		in, _, _ := http.NewResponseController(w).Hijack()
		defer in.Close()
		_, _ = io.WriteString(in, "HTTP/1.1 200 OK\r\n\r\n")
		go io.Copy(in, out)
		_, _ = io.Copy(out, in)
	}))
	defer tunnel.Close()

	sh.env = append(sh.env, "HTTPS_PROXY="+tunnel.URL, "LKACTOR_SERVER=example.com:7411")
	sh.run("lkactor run --ca ca.pem --lock a -- echo ran", 0, "^ran")
	sh.run("lkactor cluster status --ca ca.pem", 1, "in-memory")
}

func TestStatusWarnsOfAnUnresolvedServer(t *testing.T) {
	sh := newShell(t)
	status := func(context.Context, *pb.GetClusterStatusRequest) (*pb.GetClusterStatusResponse, error) {
		cluster := &pb.ClusterStatus{Leader: "a", Members: []*pb.Member{{Name: "a", Voter: true}}}
		return &pb.GetClusterStatusResponse{Cluster: cluster}, nil
	}
	member := httptest.NewTLSServer(connect.NewUnaryHandlerSimple("/", status))
	defer member.Close()
	sh.writePEM("ca.pem", "CERTIFICATE", member.Certificate().Raw)

	// The resolver rejects a name with an empty label without asking a name server.
	sh.env = append(sh.env, "NO_PROXY=*", "LKACTOR_SERVER=locks..test:1,"+member.Listener.Addr().String())
	sh.run("lkactor cluster status --ca ca.pem 2>&1 >/dev/null", 0, `^lkactor: locks\.\.test:1: DNS failed: .*\n$`)
}

func TestErrorNamesTheProxy(t *testing.T) {
	sh := newShell(t)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host == "silent.test:1" {
			<-r.Context().Done()
		}
		w.WriteHeader(http.StatusForbidden)
	}))
	defer proxy.Close()

	address := proxy.Listener.Addr().String()
	sh.env = append(sh.env, "HTTPS_PROXY=http://user:secret@"+address)
	sh.await("lkactor cluster status --server refused.test:1,silent.test:1 --connect-timeout 500ms || echo $?",
		`\(refused.test:1 via proxy `+address+`: HTTP 403 for CONNECT; silent.test:1 via proxy `+address+
			`: no response.*\nCheck HTTPS_PROXY.*\n69\n$`)
}

// The gateway replaces its CA and the API key before the jobs' files are replaced.
func TestJobsReloadCredentials(t *testing.T) {
	sh, address := newServer(t)
	configs := make(map[string]*tls.Config)
	for _, name := range []string{"old", "new"} {
		sh.writeCertificates(name, "a=127.0.0.1")
		sh.run("echo "+name+" >"+name+"/api.key", 0, "")
		dir := filepath.Join(sh.dir, name)
		pair, err := tls.LoadX509KeyPair(dir+"/a.pem", dir+"/a.key")
		check(t, err)
		ca, err := os.ReadFile(dir + "/ca.pem")
		check(t, err)
		configs[name] = &tls.Config{
			Certificates: []tls.Certificate{pair},
			ClientAuth:   tls.RequireAndVerifyClientCert,
			ClientCAs:    x509.NewCertPool(),
		}
		configs[name].ClientCAs.AppendCertsFromPEM(ca)
	}

	var current atomic.Value
	var handshakes logtest.Buffer
	current.Store("old")
	gateway := newGateway(t, address, func(w http.ResponseWriter, r *http.Request) bool {
		valid := r.Header.Get("Authorization") == "Bearer "+current.Load().(string)
		if !valid {
			w.WriteHeader(http.StatusUnauthorized)
		}
		return valid
	})
	gateway.TLS = &tls.Config{
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			name := current.Load().(string)
			_, _ = io.WriteString(&handshakes, name)
			return configs[name], nil
		},
	}
	gateway.StartTLS()

	flags := "--lock a --ttl 1h --ca old/ca.pem --cert old/a.pem --key old/a.key --api-key-file old/api.key" +
		" --server " + gateway.Listener.Addr().String()
	holder := sh.holder(flags)
	waiter := sh.waiter("waiter", flags)

	current.Store("new")
	await(t, "(new){4}", handshakes.String) // these handshakes fail, because the jobs have the old files
	sh.run("cp new/*.* old", 0, "")
	holder.finish(0, "token=1.*\n$")
	waiter.finish(0, "token=2.*\n$")
}
