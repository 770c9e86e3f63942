package server

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const listJobs = "AdminService/ListJobs"

// runJobs leaves a job that has failed, one that has crashed, one that runs and a hidden one.
func (h *harness) runJobs() {
	begin := func(name, lock string) string {
		id := h.retry("OpenSession", `{"name": %q, "ttl": "15s"}`, name).ok().get("sessionId")
		h.call("Acquire", acquireJSON, id, 1, lock).ok(granted)
		return id
	}
	const fail = `{"sessionId": %q, "outcome": {"kind": "OUTCOME_KIND_FAILED", "exitCode": 3}}`
	h.call("CloseSession", fail, begin("export", "team/a")).ok()
	h.call("CloseSession", fail, begin("HIDDEN", "other")).ok()
	begin("load", "team/b")
	time.Sleep(time.Minute)
	begin("index", "team/c")
}

func TestListJobs(t *testing.T) {
	for _, hasHistory := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			var h *harness
			if hasHistory {
				h, _ = startWithHistory(t, Config{Authenticate: byRole})
			} else {
				h = startOn(t, newPipeListener(), Config{Authenticate: byRole})
			}
			h.as("user").runJobs()

			for role, seesAll := range map[string]bool{"viewer": true, "viewer:team/": false} {
				body := lastLine(h.as(role).stream(listJobs, `{}`)).body
				for text, want := range map[string]bool{
					"failed with exit code 3": true, "crashed or was killed while working": true, "still running": true,
					`"since"`: true, "HIDDEN": seesAll, "records no history": !hasHistory,
					"your roles hide": !seesAll,
				} {
					if strings.Contains(body, text) != want {
						t.Errorf("history %t, %s: want %q to be %t in %s", hasHistory, role, text, want, body)
					}
				}
			}
			h.as("viewer").call(listJobs, `{"from": "1999-01-02T00:00:00Z", "to": "1999-01-01T00:00:00Z"}`).
				fails("invalid_argument", "INVALID_ARGUMENT")
		})
	}
}

func TestOtherPrefixDoesNotChangeAViewersJobs(t *testing.T) {
	for _, hasHistory := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			var h *harness
			if hasHistory {
				h, _ = startWithHistory(t, Config{Authenticate: byRole})
			} else {
				h = startOn(t, newPipeListener(), Config{Authenticate: byRole})
			}
			run := func(name, lock, kind string) {
				user := h.as("user")
				id := user.retry("OpenSession", `{"name": %q}`, name).ok().get("sessionId")
				user.call("Acquire", acquireJSON, id, 1, lock).ok(granted)
				user.call("CloseSession", `{"sessionId": %q, "outcome": {"kind": "OUTCOME_KIND_%s"}}`, id, kind).ok()
			}
			ask := func() string {
				answer := lastLine(h.as("viewer:team/").stream(listJobs, `{}`))
				return answer.get("jobs") + answer.get("runCount") + answer.get("failureCount") + answer.get("limits")
			}
			run("export", "team/a", "FAILED")
			before := ask()
			run("export", "other", "FAILED")
			run("export", "other", "SUCCEEDED")
			run("HIDDEN", "other", "FAILED")
			if after := ask(); after != before || !strings.Contains(after, "JOB_HEALTH_FAILING") {
				t.Errorf("history %t: the answer was\n%s\nand is now\n%s", hasHistory, before, after)
			}
		})
	}
}
