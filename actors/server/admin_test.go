package server

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/actors/testutil/journaltest"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// openJournal returns the journal of a single server, which opens no port and so works in a
// synctest bubble.
func openJournal(t *testing.T) *durable.Journal {
	journal, err := durable.Open(t.TempDir(), durable.Config{})
	check(t, err)
	t.Cleanup(func() { _ = journal.Close() })
	return journal
}

// unready returns a journal that forwards requests to leader, and leaves everything else to
// journal without starting it. It is not ready until another engine does that.
func unready(journal *durable.Journal, leader fakeLeader) actors.Journal {
	return journaltest.Wrap(struct {
		fakeLeader
		sequencer.MemberJournal
	}{leader, journal.Backend().(sequencer.MemberJournal)})
}

// startUnready starts a server on an unready journal, which must get no request for a lock.
func startUnready(t *testing.T, journal *durable.Journal) *harness {
	return startMember(t, newPipeListener(), Config{}, unready(journal, nil))
}

func TestClusterActionsOnASingleServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := startMember(t, newPipeListener(), Config{}, openJournal(t))
		h.call("AdminService/GetClusterStatus", `{}`).ok("cluster.leader=a", "cluster.members.0.name=a")
		h.call("AdminService/TransferLeader", `{"name": "a"}`).ok("cluster.leader=a")
		for _, c := range []struct{ method, body, missing string }{
			{"AddMember", `{"address": "localhost:1"}`, "name"},
			{"AddMember", `{"name": "b"}`, "address"},
			{"AddMember", `{"name": "b", "address": "localhost:1"}`, ""},
			{"ReplaceMember", `{"address": "localhost:1"}`, "name"},
			{"ReplaceMember", `{"name": "b"}`, "address"},
			{"ReplaceMember", `{"name": "b", "address": "localhost:1"}`, ""},
			{"RemoveMember", `{}`, "name"},
			{"RemoveMember", `{"name": "a"}`, ""},
			{"RemoveMember", `{"name": "b"}`, ""},
			{"TransferLeader", `{"name": "b"}`, ""},
		} {
			r := h.call("AdminService/"+c.method, "%s", c.body)
			if c.missing != "" {
				r.fails("invalid_argument", "INVALID_ARGUMENT").has("details.0.debug.field=" + c.missing)
			} else {
				r.fails("failed_precondition", "CLUSTER_STATE")
			}
		}
	})
}

func TestStatusWaitsForAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		journal := openJournal(t)
		startMember(t, newPipeListener(), Config{}, journal).stop() // the journal has no leader from now on
		h := startUnready(t, journal)
		began := time.Now()
		h.call("AdminService/GetClusterStatus", `{}`).fails("unavailable", "OUTCOME_UNKNOWN")
		if waited := time.Since(began); waited != leaderWait {
			t.Errorf("the call waited %v, want %v", waited, leaderWait)
		}
	})
}

func TestInterruptedClusterActionHasAnUnknownOutcome(t *testing.T) {
	for cause, want := range map[error]pb.Reason{
		context.Canceled:                     pb.Reason_REASON_OUTCOME_UNKNOWN,
		context.DeadlineExceeded:             pb.Reason_REASON_OUTCOME_UNKNOWN,
		failure(pb.Reason_REASON_NOT_LOGGED): pb.Reason_REASON_NOT_LOGGED,
		errors.New("no such member"):         pb.Reason_REASON_CLUSTER_STATE,
	} {
		if got := asError(journalError(fmt.Errorf("durable: %w", cause))); got.Reason != want {
			t.Errorf("%v: got %v, want %v", cause, got.Reason, want)
		}
	}
}

func TestClusterActionMayOutlastTheWriteTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := startUnready(t, openJournal(t))
		mux := http.NewServeMux()
		endless := func(ctx context.Context, _ *pb.AddMemberRequest) (*pb.AddMemberResponse, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		handleUnary(mux, "/lkactor.v1.AdminService/AddMember", new(pb.AddMemberRequest), clusterAction(h.server, endless))
		server := h.server.httpServer(h.server.authenticated(mux))
		defer server.Close()
		l := newPipeListener()
		go server.Serve(l)
		h.client.Transport.(*http.Transport).DialContext = l.dial

		began := time.Now()
		h.call("AdminService/AddMember", `{}`).fails("unavailable", "OUTCOME_UNKNOWN")
		if took := time.Since(began); took != clusterActionTimeout {
			t.Errorf("the action ended after %v, want %v", took, clusterActionTimeout)
		}
	})
}

func TestAuditLog(t *testing.T) {
	const maxLogBytes = 2500
	const revoke = `{"lock": "team/L", "token": 1}`
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		config := Config{Authenticate: byRole, Logger: slog.New(slog.NewTextHandler(&log, nil))}
		leader := make(fakeLeader, maxBatchRequests)
		h := startMember(t, newPipeListener(), config, unready(openJournal(t), leader))
		// Without a leader, the server makes several attempts at each unary call.
		leader.failAll(t, failure(pb.Reason_REASON_NOT_LOGGED))
		for _, c := range []struct {
			user, method, body string
			records            int
			took               time.Duration
		}{
			{"admin", "AdminService/Revoke", revoke, 1, leaderWait},
			{"admin", "AdminService/Backup", `{}`, 1, leaderWait},
			{"admin", "AdminService/RemoveMember", `{"name": "b"}`, 1, leaderWait},
			{"admin", "Batch", batchOf(`{"revoke": `+revoke+`}`, 2), 2, 0},
			{"admin", "AdminService/Revoke", `{"lock": "` + strings.Repeat("L", 2*maxLogBytes) + `"}`, 1, leaderWait},
			{"admin", "Write", writeJSON, 0, leaderWait},
			{"admin:team/", "AdminService/Revoke", revoke, 0, leaderWait},
			{"user", "AdminService/RemoveMember", `{"name": "b"}`, 0, 0},
		} {
			log.Reset()
			began := time.Now()
			h.as(c.user).call(c.method, "%s", c.body)
			synctest.Wait()
			n := strings.Count(log.String(), `"admin request" user=`+c.user+" ")
			if took := time.Since(began); n != c.records || took != c.took || log.Len() > maxLogBytes {
				t.Errorf("%+v: took %v, with the log %q", c, took, &log)
			}
		}
	})
}

func TestBackupStream(t *testing.T) {
	const chunkLimit = 64 << 10
	synctest.Test(t, func(t *testing.T) {
		var key atomic.Value
		key.Store("admin")
		authenticate := func(*http.Request) (*access.User, error) {
			return byRole(&http.Request{Header: http.Header{"Authorization": {key.Load().(string)}}})
		}
		h := startMember(t, newPipeListener(), Config{Authenticate: authenticate}, openJournal(t))
		h.hold("L")
		for i := range 5 { // random values, so that the backup has several chunks
			value := make([]byte, 40<<10)
			rand.Read(value)
			h.call("Write", `{"lock": "L", "key": "%d", "token": 1, "value": "%s"}`,
				i, base64.StdEncoding.EncodeToString(value)).ok()
		}

		// The write timeout applies to each message.
		var backup bytes.Buffer
		next := h.stream("AdminService/Backup", `{}`)
		for r := next(); r.body != ""; r = next() {
			chunk, err := base64.StdEncoding.DecodeString(r.ok("error=<nil>").get("data"))
			if err != nil || len(chunk) > chunkLimit {
				t.Fatalf("got %d bytes and the error %v", len(chunk), err)
			}
			backup.Write(chunk)
			time.Sleep(writeTimeout / 2)
		}
		_, err := durable.Restore(t.TempDir(), &backup, 1000, durable.Config{})
		check(t, err)

		for changed, want := range map[string]string{"user": "PERMISSION_DENIED", "removed": "UNAUTHENTICATED"} {
			key.Store("admin")
			next := h.stream("AdminService/Backup", `{}`)
			synctest.Wait()
			key.Store(changed)
			next().ok("error=<nil>")
			next().has("error.reason=REASON_" + want)
		}
	})
}
