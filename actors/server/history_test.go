package server

import (
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const readHistory = "AdminService/ReadHistory"

// startWithHistory starts a single server in a bubble.
func startWithHistory(t *testing.T, config Config) (*harness, *pipeListener) {
	journal, err := durable.Open(t.TempDir(), durable.Config{Member: "a"})
	check(t, err)
	t.Cleanup(func() { _ = journal.Close() })
	l := newPipeListener()
	return startMember(t, l, config, journal), l
}

// fillHistory records enough for several responses.
func (h *harness) fillHistory() {
	for range 70 {
		opened := h.retry("OpenSession", `{"name": "job", "metadata": {"k": %q}}`, strings.Repeat("x", 1000))
		id := opened.ok().get("sessionId")
		h.call("Acquire", acquireJSON, id, 1, "L").ok(granted)
		h.call("CloseSession", `{"sessionId": %q}`, id).ok()
	}
}

// lastLine reads the rest of a stream.
func lastLine(next func() reply) (last reply) {
	for line := next(); line.body != ""; line = next() {
		last = line
	}
	return last
}

func TestAnyRoleMayReadItsPartOfTheHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := startWithHistory(t, Config{Authenticate: byRole})
		h.as("user:team/").hold("team/a")
		other := h.as("user HIDDEN")
		const crafted = `{"name": "HIDDEN", "metadata": {"lock": "team/a", "type": "EVENT_TYPE_STALLED"}}`
		id := other.call("OpenSession", crafted).ok().get("sessionId")
		other.call("Acquire", acquireJSON, id, 1, `HIDDEN","lock":"team/a`).ok(granted)

		if all := h.as("viewer").call(readHistory, `{}`).ok(); !strings.Contains(all.body, "HIDDEN") {
			t.Errorf("a viewer of everything got %s", all.body)
		}
		for _, role := range []string{"viewer:team/", "user:team/", "admin:team/"} {
			for req, findsHolder := range map[string]bool{
				`{}`: true, `{"lock": "team/a"}`: true, `{"client": "holder"}`: true,
				`{"problems": true}`:   true, // a lease that lasts may hang
				`{"client": "HIDDEN"}`: false,
			} {
				body := h.as(role).call(readHistory, "%s", req).ok().body
				if strings.Contains(body, "HIDDEN") || strings.Contains(body, "holder") != findsHolder {
					t.Errorf("%s asked for %s and got %s", role, req, body)
				}
			}
			h.as(role).call(readHistory, `{"lock": "other"}`).fails("permission_denied", "PERMISSION_DENIED")
		}
		h.as("none").call(readHistory, `{}`).fails("permission_denied", "PERMISSION_DENIED")
		h.as("unknown").call(readHistory, `{}`).has("code=unauthenticated")
	})
}

func TestInMemoryServerHasNoHistory(t *testing.T) {
	t.Parallel()
	start(t, Config{}).call(readHistory, `{}`).fails("failed_precondition", "CLUSTER_STATE")
}

func TestHistoryEndsWhenTheRolesChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var key atomic.Value
		h, _ := startWithHistory(t, Config{Authenticate: func(*http.Request) (*access.User, error) {
			user, err := byRole(&http.Request{Header: http.Header{"Authorization": {key.Load().(string)}}})
			if err == nil {
				user.Name = "maria"
			}
			return user, err
		}})
		key.Store("user")
		h.fillHistory()
		for later, want := range map[string]string{
			"user": "", "user:team/": "REASON_PERMISSION_DENIED", "removed": "REASON_UNAUTHENTICATED",
		} {
			key.Store("user")
			next := h.stream(readHistory, `{}`)
			next().ok()
			key.Store(later)
			time.Sleep(2 * readTimeout) // a search may take longer than reading a request
			last := lastLine(next)
			isComplete := strings.Contains(last.body, `"position"`)
			if isComplete != (want == "") || !strings.Contains(last.body, want) {
				t.Errorf("after a change to %q, the stream ended with %.200s, want %q", later, last.body, want)
			}
		}
	})
}

func TestStalledViewerDoesNotBlockTheHistoryForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, l := startWithHistory(t, Config{Authenticate: byRole})
		h.as("user").fillHistory()

		call := rawCall("viewer stalled", "ReadHistory", len(`{}`), `{}`)
		var stalled []net.Conn
		for range 4 {
			stalled = append(stalled, l.send(strings.Replace(call, "LockService", "AdminService", 1)))
		}
		time.Sleep(time.Second)
		h.as("viewer").call(readHistory, `{}`).ok()
		h.as("viewer stalled").call(readHistory, `{}`).exceeds("history_calls")

		// A client that leaves ends its search.
		stalled[0].Close()
		synctest.Wait()
		h.as("viewer stalled").call(readHistory, `{}`).ok()
	})
}

func TestHugeListOfLocksIsShortened(t *testing.T) {
	page := &pb.ReadHistoryResponse{Events: []*pb.Event{{Locks: []string{"a", "b", "c", "d"}}, {Locks: []string{"e"}}}}
	shortenLocks(page, "d", 8)
	if got := fmt.Sprint(page.Events[0].Locks, page.Events[1].Locks, len(page.Warnings)); got != "[a b d] [e] 1" {
		t.Errorf("got the locks and the number of warnings %s", got)
	}
}
