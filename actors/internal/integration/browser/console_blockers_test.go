//go:build integration

package browser

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const rootsCard = "[data-key='Root blockers']"

func sharedRequest(lock string) *pb.AcquireRequest {
	return &pb.AcquireRequest{Lock: lock, Mode: pb.Mode_MODE_SHARED}
}

func TestConsoleTruncatedOverview(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.addChain()
	for i := range 10 {
		reader := history.job(90, fmt.Sprint("reader-", i), "h")
		for lock := range 800 {
			name := fmt.Sprint("busy/", lock)
			reader.request(90, sharedRequest(name))
		}
	}
	for lock := range 800 {
		history.job(80, fmt.Sprint("writer-", lock), "h", fmt.Sprint("busy/", lock))
	}
	p := openConsole(t, history.serve(t, server.Config{}).url, "")
	p.awaitText(rootsCard, "this list is incomplete")
	p.wantText(rootsCard+" tbody tr:nth-child(-n+2)", "schema-migration", "8 deep")
	p.screenshot("overview-truncated")
}

func TestConsoleListsTheBiggestBlockerFirst(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.job(3000, "oldest", "h", "L")
	history.job(2900, "waiter", "h", "L")
	history.addChain()
	p := openConsole(t, history.serve(t, server.Config{}).url, "")
	p.awaitText(rootsCard, "oldest")
	p.wantText(rootsCard+" tbody tr:first-child", "schema-migration", "8 jobs")
}

func TestConsoleShowsBlockerAboveChartsOnPhone(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.addChain()
	p := openConsole(t, history.serve(t, server.Config{}).url, "")
	p.emulate("light", phoneWidth)
	p.awaitText(rootsCard, "schema-migration")
	p.await(`document.querySelector(%q).getBoundingClientRect().bottom <=
		document.querySelector("[data-key='Grant rate']").getBoundingClientRect().top`, rootsCard)
}

func TestConsoleDeadlockWithoutCycle(t *testing.T) {
	t.Parallel()
	history := new(past)
	requester := history.job(90, "requester", "h", "M")
	for i := range 5 {
		reader := history.job(80, fmt.Sprint("reader-", i), "h")
		reader.request(80, &pb.AcquireRequest{Lock: "L", Mode: pb.Mode_MODE_SHARED})
		reader.acquire(80, "M")
	}
	requester.acquire(50, "L")
	p := openConsole(t, history.serve(t, server.Config{}).url, "#/problems")
	p.click("a", "Show the cycle")
	p.awaitText("main", "only the first ones have their cycle")
	p.wantText("main", "reader-0 on h was the youngest")
}

func TestConsoleCycleThroughASemaphore(t *testing.T) {
	t.Parallel()
	slot := func(pool string) *pb.AcquireRequest {
		return &pb.AcquireRequest{Lock: pool, Mode: pb.Mode_MODE_SHARED, Limit: 2}
	}
	upgrade := &pb.Command{Kind: &pb.Command_ClusterVersion{ClusterVersion: machine.ClusterVersion}}
	history := &past{commands: []*pb.Command{upgrade}}
	addCycle := func(host, pool, table string) (running *job) {
		writer := history.job(90, "writer", host, table)
		loader := history.job(80, "loader", host).request(80, slot(pool))
		running = history.job(70, "running", host).request(70, slot(pool))
		writer.request(60, slot(pool))
		loader.acquire(50, table)
		return running
	}
	addCycle("h", "pool", "table")
	addCycle("stuck", "other-pool", "other-table").acquire(40, "other-table")

	p := openConsole(t, history.serve(t, server.Config{}).url, "")
	p.awaitText(rootsCard, "running")
	for _, session := range []string{"writer", "loader"} {
		p.visit(sessionPage(session, "h"))
		p.awaitText(".graph .self", session)
		p.wantText(".callout", "running on h has held pool", "another holder can free a slot")
		p.wantCount(".callout .cause", 1)
		p.wantText(".graph", "loader CIRCULAR", "running ROOT BLOCKER")
	}
	p.wantCount(".graph .pill", 3) // the pool is both above and below the loader
	p.screenshot("session-circular")

	p.visit("#/lock?name=pool")
	p.awaitText("[data-key=Holders]", "loader circular")
	p.wantText(".callout", "running on h has held pool")

	p.visit("#/problems")
	p.click("a", "Show the cycle")
	p.awaitText("main", "other-pool is a semaphore, but 2 of its holders were deadlocked")
}

func TestConsoleRevokeRechecksItsTarget(t *testing.T) {
	t.Parallel()
	serve := func(job string) *consoleServer {
		history := new(past)
		history.job(9, job, "h", "L").request(9, &pb.AcquireRequest{Lock: "M", MinHold: durationpb.New(pastLength)})
		return history.serve(t, server.Config{})
	}
	finish := func(s *consoleServer) {
		req := &pb.ReleaseRequest{SessionId: s.holder("M").Session.Id, Lock: "M", Token: 1}
		s.send(&pb.Request{Op: &pb.Request_Release{Release: req}})
	}
	before := serve("before")
	after := serve("after")
	front := startProxy(t, before, before)
	p := openConsole(t, front.url, "#/lock?name=M")

	// The job finishes, and its token now identifies a minimum hold.
	p.click("main button", "Revoke")
	p.click("dialog label", "Force")
	finish(before)
	p.click("#confirm", "Revoke")
	p.awaitText("#toast", "Nothing was revoked")

	// After a restart, the same tokens belong to another session.
	p.click("main button", "Clear")
	finish(after)
	front.restarted.Store(after)
	p.click("#confirm", "Clear")
	p.awaitText("#toast", "Nothing was cleared")

	front.restarted.Store(nil)
	p.visit("#/lock?name=L")
	p.click("main button", "Revoke")
	front.restarted.Store(after)
	p.click("#confirm", "Revoke")
	p.awaitText("#toast", "Nothing was revoked")
	if before.lock("M").MinHold == nil || after.lock("M").MinHold == nil || after.holder("L").Lease.Revoked {
		t.Error("a minimum hold was cleared or a lease revoked")
	}
}

// The scenarios share a tab, because opening one takes longer than any of them.
func TestConsoleNamesTheResponsibleJob(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.job(900, "cron", "h").
		request(900, &pb.AcquireRequest{Lock: "cron", MinHold: durationpb.New(pastLength)}).
		close(890)
	history.job(880, "after-cron", "h", "report", "cron")
	history.job(870, "after-report", "h", "report")

	many := history.job(800, "many", "h")
	for i := range 12 {
		many.acquire(800, fmt.Sprintf("queue/%02d", i))
	}
	for i := range 41 {
		lock := fmt.Sprintf("queue/%02d", min(i, 11))
		history.job(790, fmt.Sprint("queued-", i), "h", lock)
	}

	history.job(700, "deep-0", "h", "deep/0")
	for i := 1; i <= 120; i++ {
		history.job(700, fmt.Sprint("deep-", i), "h", fmt.Sprint("deep/", i), fmt.Sprint("deep/", i-1))
	}

	history.job(600, "reader", "h").request(600, sharedRequest("config"))
	history.job(595, "auditor", "h").request(595, sharedRequest("config"))
	history.job(590, "writer", "h", "config")
	history.job(580, "late-reader", "h").request(580, sharedRequest("config"))

	history.job(500, "expired", "h", "data").freeze(1)
	history.job(490, "successor", "h", "data")
	history.write(480, "data", "k", 2)
	history.write(470, "data", "k", 1).User = "intruder"

	history.job(460, "unlucky", "h", "export").freeze(15)
	history.outages = []outage{{459, 439}}

	history.job(430, "hung", "h", "import")
	revoke := &pb.RevokeRequest{Lock: "import", Token: 1}
	history.add(420, &pb.Request{Op: &pb.Request_Revoke{Revoke: revoke}}).User = "maria"

	history.job(415, "stuck", "h", "import")
	revokeWait := &pb.RevokeSessionRequest{SessionId: jobID("stuck", "h")}
	history.add(410, &pb.Request{Op: &pb.Request_RevokeSession{RevokeSession: revokeWait}}).User = "omar"

	history.job(400, "odd-names", "h", "(redacted)", " ", "\u3164")
	s := history.serve(t, server.Config{Authenticate: byRole})
	p := openConsole(t, s.url, "")
	p.signIn("admin")

	p.awaitText(rootsCard, "minimum hold of cron h cron")
	p.screenshot("overview-min-hold")
	p.visit("#/lock?name=cron")
	p.click("[data-key=History] a", "cron")
	p.awaitText(".heading", "cron ended")
	p.wantText("main", "Host h", "Age #1 in opening order")
	p.screenshot("session-closed")

	// The lock with the longest queue sorts last by name.
	p.visit(sessionPage("many", "h"))
	p.awaitText("[data-key='queue/11'] .badge", "30")
	p.wantText("[data-key=Leases]", "≤ 1", "omitting 2 more")
	p.screenshot("session-many-queues")

	// The chain is longer than one response.
	p.visit(sessionPage("deep-120", "h"))
	p.awaitText(".callout", "deep-0 on h has held deep/0")
	p.wantText(".graph", "deep-20 CHAIN CONTINUES")
	p.wantCount(".graph .root", 0)
	p.screenshot("session-continues")

	p.visit(sessionPage("late-reader", "h"))
	p.awaitText(".graph", "behind writer")
	p.wantText(".graph .root", "reader")
	p.screenshot("session-behind")
	p.visit(sessionPage("writer", "h"))
	p.awaitText(".graph .self", "writer")
	p.wantText(".callout", "reader on h has held config", "auditor on h has held config")

	p.visit("#/problems")
	p.awaitText("main", "A job of user intruder tried to write key k under data with token 1, last held by expired")
	p.wantText("main", "when its keepalives stopped", "when the lock service was unavailable for up to 20s")
	p.visit("#/lock?name=import")
	p.awaitText("[data-key='Recent problems']", "User maria revoked import")
	p.wantText("[data-key='Recent problems']", "Wait revoked", "User omar revoked stuck on h while it waited for import")

	p.visit(sessionPage("odd-names", "h"))
	p.awaitText("td a.lock", `\u{20} (redacted) \u{3164}`)
}

func TestConsoleShowsTheEndsOfLongTokens(t *testing.T) {
	t.Parallel()
	floor := &pb.Command{Kind: &pb.Command_TokenFloor{TokenFloor: 1798331020000000}}
	history := &past{commands: []*pb.Command{floor}}
	history.job(90, "first", "h", "L").close(80)
	history.job(80, "second", "h", "L")
	p := openConsole(t, history.serve(t, server.Config{}).url, "#/lock?name=L")
	p.awaitText(".timeline", "…001")
	p.wantText(".timeline", "…002")
	p.emulate("light", phoneWidth)
	p.await(`[...document.querySelectorAll(".tile, .bar, td")].every((e) => e.scrollWidth <= e.clientWidth)`)
}
