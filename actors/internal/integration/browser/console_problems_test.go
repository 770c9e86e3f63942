//go:build integration

package browser

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	recentProblems = `[data-key="Recent problems"]`
	failedJobs     = `[data-key="Failed jobs"]`
)

// finish closes the job's session with an outcome.
func (j *job) finish(ago float64, outcome *pb.Outcome) {
	req := &pb.CloseSessionRequest{SessionId: j.id, Outcome: outcome}
	j.past.add(ago, &pb.Request{Op: &pb.Request_CloseSession{CloseSession: req}})
}

func TestConsoleShowsHowJobsEnded(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.job(99, "old-client", "h", "nightly").close(95)
	history.job(90, "good", "h", "nightly").finish(85, &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_KIND_SUCCEEDED})
	history.job(80, "bad", "h", "nightly").finish(75, &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_KIND_FAILED, ExitCode: 3})
	history.job(70, "slow", "h", "nightly").finish(65, &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_KIND_CANCELED, Signal: 15})
	history.job(60, "buggy", "h", "a", "b").finish(55, &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_KIND_PANICKED})
	history.job(50, "late", "h", "c").finish(45, &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_KIND_LEASE_LOST})
	p := openConsole(t, history.serve(t, server.Config{}).url, "")
	p.awaitText(recentProblems, "late on h lost its lease. Lock: c.")

	p.visit("#/problems")
	p.awaitText(failedJobs, "buggy")
	p.wantText(failedJobs, "panicked", "exit code 3", "the latest failures since")
	p.wantCount(".problems li", 4)
	p.audit("problems-failed")

	p.visit("#/lock?name=nightly")
	p.awaitText("[data-key=History]", "good h session closed succeeded")
	p.wantText("[data-key=History]", "bad h session closed failed (exit code 3)", "old-client h session closed –")
	p.wantCount(".timeline .bar.bad", 2)
	p.wantCount(".problems li", 2)
	p.audit("lock-failed")
	p.click("[data-key=History] a", "good")
	p.awaitText(".heading", "good succeeded")
	p.visit(sessionPage("bad", "h"))
	p.awaitText(".heading", "exit code 3")
	p.wantText(recentProblems, "Job failed")
	p.click("a", "Show all")
	p.awaitText(".heading", "Only those that concern this session")
	p.wantCount(".problems li", 1)
}

func TestConsoleShowsEveryDeadlockThatConcernsAPage(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.job(50, "survivor", "h", "secret/1").acquire(30, "secret/2").close(5)
	history.job(40, "victim", "h", "team/aside", "secret/2").acquire(20, "secret/1").close(10)
	p := openConsole(t, history.serve(t, server.Config{Authenticate: byRole}).url, "")
	p.signIn("viewer")
	p.awaitText("header", "Sign out")
	for _, page := range []string{"#/lock?name=team/aside", "#/lock?name=secret/2", sessionPage("survivor", "h")} {
		p.visit(page)
		p.awaitText(recentProblems, "victim on h was aborted while it waited for secret/1")
	}
	p.wantText("h1", "survivor")

	p.click("button", "Sign out")
	p.signIn("viewer:team/")
	p.awaitText("header", "Sign out")
	p.visit("#/lock?name=team/aside")
	p.awaitText(recentProblems, "victim on h was aborted while it waited for (redacted). It lost team/aside.")
	p.wantCount("a[href*=redacted]", 0)
	p.click("a", "Show the cycle")
	p.awaitText("main", "Its request for (redacted) was withdrawn")
	p.wantCount("a[href*=redacted]", 0)
}

func TestConsoleLeadsToAllProblemsOfALock(t *testing.T) {
	t.Parallel()
	history := new(past)
	failed := &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_KIND_FAILED}
	for i := range 53 {
		history.job(float64(200-i), fmt.Sprint("run-", i), "h", "L").finish(float64(200-i), failed)
	}
	history.job(9, "unrelated", "h", "other").finish(8, failed)
	p := openConsole(t, history.serve(t, server.Config{}).url, "#/lock?name=L")
	p.awaitText(recentProblems, "Showing the latest 5 of each kind")
	p.click("a", "Show all")
	p.awaitText("main", "Latest 50")
	p.wantText(".heading", "Only those that concern L")
	p.wantText(".problems li:first-child", "run-52")
	p.click(".pager a", "Next")
	p.awaitText(".problems li:last-child", "run-0 on h failed")
	p.wantCount(".problems li", 3)
}

func TestConsoleLeadsAViewerOfOnePrefixToOtherUsersSessions(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.job(90, "slow", "h", "secret").request(90, &pb.AcquireRequest{Lock: "team/L", Ttl: durationpb.New(time.Second)})
	history.job(80, "holder", "h", "team/L")
	history.job(70, "waiter", "h", "team/L")
	p := openConsole(t, history.serve(t, server.Config{Authenticate: byRole}).url, "#/sessions")
	p.signIn("viewer:team/")
	p.awaitText("tbody", "waiter waiting")
	p.wantCount("tbody tr", 2)

	p.visit("#/problems")
	p.click(".problems a", "slow")
	p.awaitText("main", "no longer holds or awaits any of your locks")
	p.wantText(recentProblems, "slow on h lost team/L")

	p.visit("#/jobs")
	p.awaitText("tbody", "waiter active")
}

func TestConsoleListsAForcedRevocationOnce(t *testing.T) {
	t.Parallel()
	history := new(past)
	req := &pb.RevokeSessionRequest{SessionId: history.job(9, "stuck", "h", "L").id, Force: true}
	history.add(5, &pb.Request{Op: &pb.Request_RevokeSession{RevokeSession: req}})
	p := openConsole(t, history.serve(t, server.Config{}).url, "")
	p.awaitText(recentProblems, "from stuck on h by force")
	p.wantCount(".problems li", 1)
}

func TestConsoleKeepsTheToastClearOfTheOutageBanner(t *testing.T) {
	t.Parallel()
	s := startServer(t, nil, server.Config{})
	front := startProxy(t, s, s)
	p := openConsole(t, front.url, "#/locks")
	p.emulate("light", phoneWidth)
	p.awaitText("main", "No lock is in use")
	front.status.Store(http.StatusBadGateway)
	p.refresh()
	p.awaitText("#banner", "Cannot reach the server")
	overlap := p.eval(`import("./console/ui/toast.js").then(({ toast }) => {
		toast("bad", "Revoke failed");
		const [a, b] = ["#toast p", "#banner p"].map((s) => document.querySelector(s).getBoundingClientRect());
		return a.bottom > b.top && b.bottom > a.top;
	})`)
	if overlap != "false" {
		t.Error("the toast covers the banner")
	}
}

func TestConsoleSaysWhoClearedAMinimumHold(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.job(6, "backup", "h").request(6, &pb.AcquireRequest{Lock: "cron", MinHold: durationpb.New(pastLength)}).close(5)
	p := openConsole(t, history.serve(t, server.Config{Authenticate: byRole}).url, "#/lock?name=cron")
	p.signIn("admin")
	p.click("main button", "Clear")
	p.click("#confirm", "Clear")
	const want = "User ops cleared the minimum hold that backup on h left on cron."
	p.awaitText(recentProblems, want)
	p.visit("#/problems")
	p.awaitText("main", want)
}
