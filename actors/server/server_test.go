package server

import (
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"connectrpc.com/grpchealth"
	"connectrpc.com/grpcreflect"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/leasekeeper/lkactor/actors/server/internal/memory"
	"github.com/leasekeeper/lkactor/actors/testutil/http2test"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

func TestUnknownJSONFields(t *testing.T) {
	h := start(t, Config{})
	const unary = `{"name": "job", "tll": "1s"}`
	const batch = `{"requests": [{"openSession": ` + unary + `}]}`
	frame := func(s string) string {
		header := binary.BigEndian.AppendUint32([]byte{0}, uint32(len(s)))
		return string(header) + s
	}
	for _, c := range []struct{ method, contentType, body string }{
		{"OpenSession", "application/json", unary},
		{"OpenSession", "application/grpc+json", frame(unary)},
		{"OpenSession", "application/grpc-web+json", frame(unary)},
		{"Batch", "application/json", batch},
		{"Batch", "application/connect+json", frame(batch)},
		{"Batch", "application/grpc+json", frame(batch)},
		{"Watch", "application/json", `{"tll": 1}`},
		{"AdminService/AddMember", "application/json", unary},
	} {
		for _, suffix := range []string{"", "; charset=utf-8", ";charset=utf-8", ` ; charset="utf-8"; x=y`} {
			for _, contentType := range []string{c.contentType + suffix, strings.ToUpper(c.contentType + suffix)} {
				resp, err := h.with("Content-Type", contentType).post(t.Context(), c.method, c.body)
				check(t, err)
				body, _ := io.ReadAll(resp.Body)
				resp.Body.Close()
				got := fmt.Sprint(resp.Header, string(body), resp.Trailer)
				if !strings.Contains(got, "REASON_INVALID_ARGUMENT") || !strings.Contains(got, "tll") {
					t.Errorf("%s as %s: %s", c.method, contentType, got)
				}
			}
		}
	}
	h.with("Content-Type", "Application/JSON; Charset=UTF-8").call("ListSessions", `{}`).ok("sessions=[]")
}

func TestBinaryProtocols(t *testing.T) {
	h := start(t, Config{})
	for name, locks := range map[string]pbconnect.LockServiceClient{
		"Connect over HTTP1": pbconnect.NewLockServiceClient(h.client, h.url()),
		"Connect over HTTP2": pbconnect.NewLockServiceClient(h.h2c(), h.url()),
		"gRPC":               pbconnect.NewLockServiceClient(h.h2c(), h.url(), connect.WithGRPC()),
	} {
		t.Run(name, func(t *testing.T) {
			open := &pb.OpenSessionRequest{Name: "job"}
			batch := &pb.BatchRequest{Requests: []*pb.Request{{Op: &pb.Request_OpenSession{OpenSession: open}}}}
			_, err := locks.OpenSession(t.Context(), open)
			check(t, err)
			stream, err := locks.Batch(t.Context(), batch)
			check(t, err)
			if !stream.Receive() {
				t.Fatalf("Batch returned no message: %v", stream.Err())
			}
			if stream.Msg().Items[0].Response.GetOpenSession() == nil {
				t.Errorf("Batch returned %v", stream.Msg())
			}
			if stream.Receive() {
				t.Errorf("Batch returned a second message: %v", stream.Msg())
			}
			check(t, stream.Err())

			tag := protowire.AppendTag(nil, 99, protowire.VarintType)
			open.ProtoReflect().SetUnknown(append(tag, 1))
			stream, err = locks.Batch(t.Context(), batch)
			check(t, err)
			stream.Receive()
			_, err = locks.OpenSession(t.Context(), open)
			for _, err := range []error{err, stream.Err()} {
				e := asError(err)
				if e.Reason != pb.Reason_REASON_INVALID_ARGUMENT || !strings.Contains(e.Message, "unknown field 99") {
					t.Errorf("got %v, want an unknown field", err)
				}
			}
		})
	}
}

func TestMalformedRequests(t *testing.T) {
	h := start(t, Config{})
	for _, body := range []string{``, `{`, `[]`, "\xff", `{"name": "job", "ttl": "5m"}`, "{\"name\": \"caf\xe9\"}"} {
		h.call("OpenSession", "%s", body).fails("invalid_argument", "INVALID_ARGUMENT")
	}
	h.with("Content-Type", "application/x-www-form-urlencoded").call("ListLocks", `{}`).
		fails("invalid_argument", "INVALID_ARGUMENT")
	h.call("ListLocks", "{}%s", strings.Repeat(" ", memory.MaxRequestBytes-2)).ok()
	h.call("ListLocks", "{}%s", strings.Repeat(" ", memory.MaxRequestBytes-1)).fails("resource_exhausted", "LIMIT_EXCEEDED")
}

// A user's buffers count the bytes as they arrive, so a body must not grow afterwards.
func TestCompressedRequestsAreRefused(t *testing.T) {
	h := start(t, Config{})
	locks := pbconnect.NewLockServiceClient(h.client, h.url(), connect.WithSendGzip())
	_, err := locks.GetLock(t.Context(), &pb.GetLockRequest{Lock: "L"})
	if connect.CodeOf(err) != connect.CodeUnimplemented {
		t.Errorf("got %v, want a refusal of the encoding", err)
	}
}

func TestEveryReasonHasCode(t *testing.T) {
	for number, name := range pb.Reason_name {
		if number != 0 && statusCode(pb.Reason(number)) == connect.CodeInternal {
			t.Errorf("%s has no status code", name)
		}
	}
}

func TestStalledClientIsDisconnected(t *testing.T) {
	for _, c := range []struct{ name, method, body string }{
		{"incomplete request", "ListLocks", "{"},
		{"unread response", "ListLocks", "{}"},
		{"unread stream", "Watch", "{}"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newPipeListener()
				startOn(t, l, Config{})
				conn, _ := l.dial(t.Context(), "", "")
				fmt.Fprintf(conn, "POST /lkactor.v1.LockService/%s HTTP/1.1\r\nHost: localhost\r\n"+
					"Content-Type: application/json\r\nContent-Length: 2\r\n\r\n%s", c.method, c.body)
				time.Sleep(writeTimeout + time.Second)
				_ = conn.SetReadDeadline(time.Now().Add(time.Second))
				if _, err := conn.Read(make([]byte, 1)); err != io.EOF {
					t.Errorf("Read returned %v, want EOF", err)
				}
			})
		})
	}
}

func TestShutdownEndsParkedCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := startOn(t, newPipeListener(), Config{})
		h.hold("L")
		id := h.open("waiter")
		poll := async(func() reply { return h.call("Acquire", acquireJSON, id, 1, "L") })
		synctest.Wait()
		watch := async(func() reply { return h.call("Watch", `{}`) })
		synctest.Wait()

		begin := time.Now()
		check(t, h.server.Shutdown(t.Context()))
		if got := time.Since(begin); got > time.Second {
			t.Errorf("Shutdown took %v", got)
		}
		polled := <-poll
		polled.fails("unavailable", "STOPPED")
		watched := <-watch
		if !strings.Contains(watched.body, "REASON_STOPPED") {
			t.Errorf("Watch ended with %s", watched.body)
		}
	})
}

func TestProbes(t *testing.T) {
	h := start(t, Config{Authenticate: byRole})
	health := grpchealth.NewClient(h.h2c(), h.url(), connect.WithGRPC())
	expect := func(code int, status grpchealth.Status) {
		eventually(t, "probes", func() bool {
			resp, err := health.Check(t.Context(), &grpchealth.CheckRequest{Service: pbconnect.LockServiceName})
			check(t, err)
			return resp.Status == status && h.getStatus("/healthz") == code && h.getStatus("/readyz") == code
		})
	}
	expect(http.StatusOK, grpchealth.StatusServing)
	check(t, h.engine.Stop(t.Context()))
	expect(http.StatusServiceUnavailable, grpchealth.StatusNotServing)
}

// A member that is not ready must not be restarted for that.
func TestUnreadyMemberIsAlive(t *testing.T) {
	h := startMember(t, listen(t), Config{}, unready(openJournal(t), nil))
	if alive, ready := h.getStatus("/healthz"), h.getStatus("/readyz"); alive != 200 || ready != 503 {
		t.Errorf("/healthz returned %d and /readyz %d, want 200 and 503", alive, ready)
	}
	health := grpchealth.NewClient(h.h2c(), h.url(), connect.WithGRPC())
	for _, service := range []string{"", pbconnect.LockServiceName, pbconnect.AdminServiceName} {
		resp, err := health.Check(t.Context(), &grpchealth.CheckRequest{Service: service})
		if err != nil || resp.Status != grpchealth.StatusNotServing {
			t.Errorf("service %q: got %v, %v", service, resp, err)
		}
	}
	for service, want := range map[string]connect.Code{
		"other":                            connect.CodeNotFound,
		strings.Repeat("x", maxProbeBytes): connect.CodeResourceExhausted,
	} {
		_, err := health.Check(t.Context(), &grpchealth.CheckRequest{Service: service})
		if connect.CodeOf(err) != want {
			t.Errorf("service %.10q: got %v, want %v", service, connect.CodeOf(err), want)
		}
	}
}

func TestConnectionErrorsAreLoggedAtALimitedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		h := startOn(t, newPipeListener(), Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		for _, n := range []int{warningBurst + 2, 4, 1} {
			for range n {
				h.server.http.ErrorLog.Print("handshake")
			}
			time.Sleep(warningInterval)
		}
		got := regexp.MustCompile(`.*error=handshake( suppressed=)?`).ReplaceAllString(log.String(), "")
		if want := strings.Repeat("\n", warningBurst) + "2\n3\n"; got != want {
			t.Errorf("got the counts of suppressed lines %q, want %q", got, want)
		}
	})
}

func TestReflection(t *testing.T) {
	h := start(t, Config{})
	stream := grpcreflect.NewClient(h.h2c(), h.url(), connect.WithGRPC()).NewStream(t.Context())
	defer stream.Close()
	services, err := stream.ListServices()
	check(t, err)
	if !slices.Contains(services, pbconnect.LockServiceName) || !slices.Contains(services, pbconnect.AdminServiceName) {
		t.Errorf("services = %v", services)
	}
	for _, service := range services {
		if _, err := stream.FileContainingSymbol(service); err != nil {
			t.Errorf("%s: %v", service, err)
		}
	}
}

func TestNewPanicsWithoutEngine(t *testing.T) {
	defer func() {
		if got := recover(); got != "server: nil engine" {
			t.Errorf("got panic %v, want one about the engine", got)
		}
	}()
	New(nil, Config{})
}

func TestHeaderTableStaysEmpty(t *testing.T) {
	conn, err := net.Dial("tcp", start(t, Config{}).address)
	check(t, err)
	defer conn.Close()
	used, err := http2test.UsesHeaderTable(conn)
	check(t, err)
	if used {
		t.Error("the table has entries, so any client can crash an unpatched Go (GO-2026-6617)")
	}
}
