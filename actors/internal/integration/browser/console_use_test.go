//go:build integration

package browser

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// The chain's root has only one direct waiter, and hundreds of other sessions have more.
func TestConsoleFindsRootOfChainWithinThreeClicks(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.addChain()
	history.addHeldLocks(2000)
	for i := range 1000 {
		history.job(600, fmt.Sprint("waiter-", i), "node", fmt.Sprintf("shards/%04d", i/2))
	}
	p := openConsole(t, history.serve(t, server.Config{}).url, "")
	const rootBlocker = "schema-migration on db-ops-02 has held warehouse/schema"

	// From the overview, without knowing any name. Only the biggest blocker comes before it.
	p.awaitText(rootsCard+" tbody tr:nth-child(2)", "schema-migration db-ops-02")
	p.click("a", "8 deep")
	p.awaitText(".callout", rootBlocker)
	p.wantCount(".graph .session", 9)
	p.wantCount(".graph .root", 1)
	p.wantText(".graph .root", "schema-migration", "db-ops-02")

	// From the name of the stuck job, and of the lock that it wants.
	for name, link := range map[string]string{"send-": "send-digest", "reports/": "reports/site"} {
		p.click("[role=search]", "")
		p.eval(`document.activeElement.select()`)
		p.press(name + "\r")
		p.awaitText("h1", name+"”")
		p.click("td:first-child a", link)
		p.awaitText(".callout", rootBlocker)
	}
}

func TestConsoleBranchesAndRedaction(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.job(90, "hidden-root", "h", "secret/1")
	history.job(80, "reader-1", "h", "team/data").request(80, sharedRequest("team/config")).acquire(80, "secret/1")
	history.job(70, "reader-2", "h").request(70, sharedRequest("team/config")).acquire(70, "team/data")
	history.job(60, "writer", "h", "team/config")
	history.job(50, "older", "h", "team/L").acquire(30, "secret/2")
	history.job(40, "victim", "h", "secret/2").acquire(20, "team/L").close(10)
	p := openConsole(t, history.serve(t, server.Config{Authenticate: byRole}).url, sessionPage("writer", "h"))

	p.signIn("viewer")
	p.awaitText(".graph .root", "hidden-root")
	p.wantCount(".graph .session", 4) // reader-1 blocks the writer twice, but appears once
	p.screenshot("session-branches")
	p.click("button", "Sign out")

	p.signIn("viewer:team/")
	p.awaitText(".callout", "outside your prefixes")
	p.wantCount(".graph .root", 0)
	p.wantText(".graph", "reader-1", "(redacted)")
	p.wantCount("a[href*=redacted]", 0)
	p.visit("#/")
	p.awaitText(rootsCard, "Outside your prefixes, via reader-1 – –")
	p.screenshot("overview-team")
	p.click("a", "Show the cycle")
	p.awaitText(".graph", "team/L held by older")
	p.wantText("main", "(redacted)", "only a part of the cycle")
	p.wantCount("a[href*=redacted]", 0)
}

func TestConsoleKeyboardOnly(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.addChain()
	s := history.serve(t, server.Config{})
	p := openConsole(t, s.url, "")
	p.awaitText("main", "Root blockers")
	// Unlike press, this sends the key and its text as one event, as a keyboard does.
	slash := input.DispatchKeyEventParams{Type: "keyDown", Key: "/", Text: "/"}
	_, err := chromedp.Call(p.ctx, input.DispatchKeyEvent, slash)
	must(t, err)
	p.press("send\r")
	p.awaitText("h1", "“send”")
	p.awaitText("[data-key=Jobs]", "send-digest")
	p.tabTo("send-digest")
	p.press("\r")
	p.awaitText(".callout", "schema-migration")

	// Neither Escape nor a second Enter revokes, and both return the focus.
	p.tabTo("Revoke")
	for _, key := range []string{kb.Escape, "\r"} {
		p.press("\r")
		p.awaitText("dialog[open]", "warehouse/schema Session schema-migration Host db-ops-02 Token 1")
		p.press(key)
		p.await(`document.activeElement.matches(".callout button")`)
	}
	if s.holder("warehouse/schema").Lease.Revoked {
		t.Fatal("the lease was revoked without confirmation")
	}
	p.press("\r\t\r")
	p.awaitText(".callout", "The lease is revoked")
	p.wantText("#toast", "The lease was revoked")
}

func TestConsoleClaimsOnlyWhatARevocationConfirms(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.job(9, "idle", "h")
	p := openConsole(t, history.serve(t, server.Config{}).url, sessionPage("idle", "h"))
	p.awaitText("main", "Revoke session")
	p.eval(`window.realFetch = fetch`)
	for _, test := range []struct{ response, want string }{
		{`Promise.reject(new TypeError())`, "was not confirmed: no response"},
		{`Response.json({code: "unavailable", message: "no leader"}, {status: 503})`, "was not confirmed: no leader"},
		{`Response.json({code: "permission_denied", message: "no role"}, {status: 403})`, "failed: no role"},
		{`realFetch(path, options)`, "its job may still start"},
	} {
		p.eval(`window.fetch = (path, options) => path.endsWith("RevokeSession") ? %s : realFetch(path, options)`, test.response)
		p.click("main button", "Revoke session")
		p.click("#confirm", "Revoke session")
		p.awaitText("#toast", test.want)
	}

	p.click("main button", "Revoke session")
	p.click("dialog label", "Force")
	p.click("#confirm", "Revoke session")
	p.awaitText("#toast", "The session was revoked")
}

func TestConsoleRevoke(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.job(9, "holder", "h", "team/L", "other/L")
	history.job(8, "next", "h", "team/L")
	history.job(7, "last", "h", "team/L")
	history.job(6, "cron", "h").
		request(6, &pb.AcquireRequest{Lock: "cron", MinHold: durationpb.New(pastLength)}).
		close(5)
	s := history.serve(t, server.Config{Authenticate: byRole})
	p := openConsole(t, s.url, "")
	for _, user := range []struct {
		key                       string
		lockButtons, otherButtons int
	}{{"user", 0, 0}, {"admin:team/", 1, 1}, {"admin", 1, 3}} {
		p.signIn(user.key)
		p.awaitText("header", "Sign out")
		p.visit("#/lock?name=team/L")
		p.awaitText("main", "Timeline")
		p.wantCount("main button", user.lockButtons)
		p.visit(sessionPage("holder", "h"))
		p.awaitText("main", "Wait chain")
		p.wantCount("main button", user.otherButtons)
		if user.key != "admin" {
			p.click("button", "Sign out")
		}
	}

	// The lock changes hands while the dialog is open, and the new holder keeps it.
	p.visit("#/lock?name=team/L")
	p.click("main button", "Revoke")
	p.click("dialog label", "Force")
	s.send(&pb.Request{Op: &pb.Request_Revoke{Revoke: &pb.RevokeRequest{Lock: "team/L", Token: 1, Force: true}}})
	p.refresh()
	p.awaitText("[data-key=Holders]", "next")
	p.click("#confirm", "Revoke")
	p.awaitText("#toast", "Nothing was revoked")
	if h := s.holder("team/L"); h.Session.Name != "next" || h.Lease.Revoked {
		t.Errorf("got holder %v, want next", h)
	}

	p.click("main button", "Revoke")
	p.click("dialog label", "Force")
	p.click("#confirm", "Revoke")
	p.awaitText("[data-key=Holders]", "last")
	p.wantCount(".timeline .bar.bad", 2)

	p.visit(sessionPage("last", "h"))
	p.click("main button", "Revoke session")
	p.click("#confirm", "Revoke session")
	p.awaitText("[data-key=Leases]", "team/L revoked")
	p.awaitText("#toast", "The session was revoked")

	p.visit("#/lock?name=cron")
	p.click("main button", "Clear")
	p.click("#confirm", "Clear")
	p.awaitText(".heading", "free")
}

func TestConsoleDeepLinksAndPaging(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.addChain()
	history.addHeldLocks(2600) // 52 sessions
	p := openConsole(t, history.serve(t, server.Config{}).url, "#/locks?contended=1")
	const first = "tbody tr:first-child"
	p.awaitText(first, "exports/finance")
	p.wantCount("tbody tr", 8)
	p.click("button", "All")
	p.click(".toolbar .field", "")
	p.press("shards/01")
	p.awaitText(first, "shards/0100")
	p.click(".pager a", "Next")
	p.awaitText(first, "shards/0150")
	p.wantCount("tbody tr", 50)
	p.click(".pager a", "Previous")
	p.awaitText(first, "shards/0100")
	p.eval("history.back()")
	p.awaitText(first, "shards/0150")

	p.do(chromedp.Reload())
	p.awaitText(first, "shards/0150")
	got := p.eval("[location.hash, contains.value]")
	if got != "#/locks?cursor=shards/0150&contains=shards/01,shards/01" {
		t.Errorf("got %s", got)
	}
	p.visit("#/sessions?prefix=shard")
	p.click(".pager a", "Next")
	p.awaitText(first, "shard-worker-50")
}

func TestConsoleFiltersLists(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.addHeldLocks(2000) // more than one call examines for a host
	history.job(90, "nightly-export", "east", "team/daily")
	history.job(80, "weekly-export", "west", "team/weekly", "team/daily")
	history.job(70, "spare-export", "west")
	p := openConsole(t, history.serve(t, server.Config{}).url, "#/sessions")
	wantRows := func(want string) {
		t.Helper()
		p.await(`[...document.querySelectorAll("td:first-child")].map((td) => td.innerText.trim()).join() === %q`, want)
	}
	p.click("[data-key=contains]", "")
	p.press("export")
	wantRows("nightly-export,spare-export,weekly-export")
	p.click(".toggle button", "Holding")
	wantRows("nightly-export")
	p.click(".toggle button", "Idle")
	wantRows("spare-export")
	p.click(".toggle button", "Waiting")
	wantRows("weekly-export")
	p.visit("#/sessions?host=west")
	wantRows("spare-export,weekly-export")

	p.visit("#/locks?host=west")
	wantRows("team/daily,team/weekly")
	p.visit("#/locks?contains=aily")
	wantRows("team/daily")
	p.visit("#/search?contains=eekly")
	wantRows("weekly-export,team/weekly")
}

func TestConsoleRefreshDisturbsNothing(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.addChain()
	history.addHeldLocks(100)
	s := history.serve(t, server.Config{})
	s.start("other", "yyy")
	s.start("waiter", "yyy")
	s.start("climber", "zzz")
	s.start("waiter", "zzz")
	p := openConsole(t, s.url, "")
	p.emulate("light", phoneWidth)

	// The last root blocker moves to the top, because the old chain now ends there.
	const rows = rootsCard + " tbody tr"
	p.awaitText(rows+":last-child", "climber")
	p.eval(`((row) => {
		row.querySelector("a").focus();
		getSelection().selectAllChildren(row.querySelector(".lock bdi"));
	})(document.querySelector(%q))`, rows+":last-child")
	s.send(acquireRequest(&pb.AcquireRequest{SessionId: jobID("schema-migration", "db-ops-02"), Seq: 2, Lock: "zzz"}))
	p.refresh()
	p.awaitText(rows+":first-child", "climber")
	if got := p.eval("[document.activeElement.innerText, getSelection()]"); got != "climber,zzz" {
		t.Errorf("got the focus and selection %q", got)
	}

	p.visit("#/locks")
	p.click(".toolbar .field", "")
	p.press("shas" + kb.ArrowLeft)
	p.awaitText("main", "No matching lock")
	p.press(kb.Delete)
	p.awaitText("tbody tr:first-child", "shards/0000")
	p.eval("scrollTo(0, 900)")
	s.start("waiter", "shards/0040")
	p.refresh()
	p.awaitText("tbody .badge.waiting", "1")
	got := p.eval("[document.activeElement.value, document.activeElement.selectionStart, scrollY]")
	if got != "sha,3,900" {
		t.Errorf("got the input, caret and scroll position %q", got)
	}
}

func TestConsoleHiddenTabStopsPolling(t *testing.T) {
	t.Parallel()
	p := openConsole(t, startServer(t, nil, server.Config{}).url, "")
	p.awaitText("main", "In memory")
	p.eval(`(() => {
		const send = fetch;
		Object.assign(window, { calls: 0, checks: 0, isHidden: true });
		window.fetch = (...args) => {
			calls++;
			return send(...args);
		};
		Object.defineProperty(document, "hidden", {
			get() {
				checks++;
				return isHidden;
			},
		});
	})()`)
	p.await("checks >= 2") // once before polling the page, and once for the cluster status
	if calls := p.eval("calls"); calls != "0" {
		t.Errorf("a hidden tab made %s calls", calls)
	}
	calls := p.eval(`(() => {
		isHidden = false;
		document.dispatchEvent(new Event("visibilitychange"));
		return calls;
	})()`)
	if calls == "0" {
		t.Error("the tab does not poll when it becomes visible")
	}
}

func TestConsoleLeaderChange(t *testing.T) {
	t.Parallel()
	members := startCluster(t)
	leader := members[0]
	follower := members[1]
	leader.start("holder", "L")
	leader.start("waiter", "L")
	p := openConsole(t, follower.url, "")
	member := func(s *consoleServer) string {
		return fmt.Sprintf(".members [data-key=%s]", s.member().Member())
	}
	p.awaitText(member(leader), "Leader")
	p.awaitText("header", "Healthy")
	p.eval("window.samePage = true")

	leader.stop()
	p.awaitText(member(leader), "Unreachable")
	p.awaitText(".members", "Leader")
	p.wantText("header", "Degraded")
	p.click("a.lock", "L")
	p.click("main button", "Revoke")
	p.click("dialog label", "Force")
	p.click("#confirm", "Revoke")
	p.awaitText("[data-key=Holders]", "waiter")

	members[2].stop()
	p.awaitText("header", "No leader")
	p.awaitText("[role=alert]", "The cluster is unavailable")
	p.await("window.samePage")
}

func TestConsoleServersThatWereNeverAdded(t *testing.T) {
	t.Parallel()
	p := openConsole(t, startGrowingCluster(t).url, "")
	p.awaitText(".members [data-key=locks-1]", "Leader")
	p.wantText("header", "Degraded")
	p.wantText(".members [data-key=locks-2]", "Never added")
	p.wantText("[data-key=Cluster]", "locks-3 is configured, but is not a member", "cluster add locks-3 127.0.0.1:")
	p.wantNoOverflow("never-added")
	p.screenshot("overview-never-added")
}

func TestConsoleHostileNames(t *testing.T) {
	t.Parallel()
	const markup = `<img src=x onerror="window.hacked=1"><script>window.hacked=1</script>'"&amp;`
	lock := markup + "#?a=b&name=%2F+ /../\n\u202e"
	long := strings.Repeat("W", 1024)
	history := new(past)
	history.job(90, markup, "frozen", lock).freeze(1)
	holder := history.job(80, markup+"\u202e\x00", markup, lock).acquire(50, long)
	holder.open.Metadata = map[string]string{
		"host":      markup,
		"__proto__": "javascript:alert(1)",
		markup:      long,
		long:        "",
	}
	history.job(70, "victim", long, long).acquire(40, lock).close(30)
	history.write(20, lock, markup, 2)
	history.write(10, lock, long, 1)
	history.job(5, long, long, "__proto__", lock)
	history.job(4, "constructor", "__proto__", "__proto__")
	p := openConsole(t, history.serve(t, server.Config{}).url, "")

	check := func(name, want string) {
		t.Helper()
		p.awaitText("main", want)
		p.wantCount(`main img, main script, a:not([href^="#/"])`, 0)
		if p.eval(`window.hacked || /[\u202e\0]/.test(document.body.innerText + document.title)`) != "false" {
			t.Errorf("%s runs a script or shows a control character", name)
		}
		for _, width := range []int64{phoneWidth, 800, desktopWidth} {
			p.emulate("light", width)
			p.wantNoOverflow(name)
		}
		p.screenshot("hostile-" + name)
	}
	check("overview", markup+`\u{202e}\u{0}`)
	p.click("a", "Show the cycle")
	check("deadlock", "Why this victim")
	for name, fragment := range map[string]string{
		"locks":    "#/locks",
		"sessions": "#/sessions",
		"problems": "#/problems",
		"search":   "#/search?prefix=" + url.QueryEscape(markup),
		"chain":    sessionPage("constructor", "__proto__"),
		"long":     sessionPage(long, long),
	} {
		p.visit(fragment)
		check(name, markup+"#?a=b")
	}
	p.visit("#/session?id=" + holder.id)
	check("session", "__proto__ javascript:alert(1)")
	p.click("td a.lock", "name=%2F") // the link must survive the round trip through the URL
	check("lock", "Last token 2")
	p.click("main button", "Revoke")
	p.awaitText("dialog[open]", markup)
	check("revoke", markup)
}
