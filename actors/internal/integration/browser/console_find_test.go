//go:build integration

package browser

import (
	"fmt"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/server"
)

func TestConsoleSearch(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.job(9, "Nightly-revenue", "h", "team/Nightly-Revenue")
	history.job(8, "guest-waiter", "h", "team/Nightly-Revenue")
	history.job(7, "guest-elsewhere", "h", "secret")
	p := openConsole(t, history.serve(t, server.Config{Authenticate: byRole}).url, "")
	for _, user := range []struct {
		key    string
		guests int
	}{{"viewer", 2}, {"viewer:team/", 1}} {
		p.signIn(user.key)
		p.awaitText("header", "Sign out")
		for _, text := range []string{"nightly", "revenue+", "+LY-REV"} {
			p.visit("#/search?contains=" + text)
			p.awaitText("[data-key=Sessions]", "Nightly-revenue")
			p.wantText("[data-key=Locks]", "team/Nightly-Revenue")
			p.visit("#/locks?contains=" + text)
			p.awaitText("tbody", "team/Nightly-Revenue")
		}
		p.visit("#/sessions?contains=guest")
		p.awaitText("tbody", "guest-waiter")
		p.wantCount("tbody tr", user.guests)
		p.click("button", "Sign out")
	}

	p.signIn("viewer:team/")
	p.awaitText("header", "Sign out")
	p.visit("#/search?contains=elsewhere")
	p.awaitText(".heading", "Among your locks, their holders and waiters, and your own sessions.")
	p.wantText("[data-key=Sessions]", "No matching session is open")
	p.visit("#/search?contains=+")
	p.awaitText(".heading", "Among your locks and your own sessions.")
}

func TestConsolePagesThroughALongQueue(t *testing.T) {
	t.Parallel()
	history := new(past)
	for i := range 121 {
		history.job(90, fmt.Sprint("job-", i), "h", "L").open.Metadata["lkactor.parents"] = "parent-id"
	}
	p := openConsole(t, history.serve(t, server.Config{}).url, "#/lock?name=L")
	const queue = "[data-key=Queue]"
	p.awaitText(queue, "Showing 1 to 50 of 120.")
	p.wantCount(".tags bdi:nth-child(2)", 0) // only the pid, because the parents' IDs tell a reader nothing
	p.wantText("[data-key=Timeline]", "only the first 10")
	p.click(".pager a", "Next")
	p.awaitText(queue, "Showing 51 to 100 of 120.")
	p.await("Math.abs(document.querySelector(%q).getBoundingClientRect().top) < 1", queue)
	p.click(".pager a", "Next")
	p.awaitText(queue, "120 job-120")
	p.audit("lock-queue")

	p.visit("#/lock?name=L&queue=5000") // the queue has become shorter
	p.awaitText(queue, "Showing 101 to 120 of 120.")
}

func TestConsoleBackRestoresTheScrollPosition(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.addHeldLocks(100)
	p := openConsole(t, history.serve(t, server.Config{}).url, "#/locks")
	p.click(".toolbar .field", "")
	p.press("s") // a filter replaces the entry in the browser's history
	p.awaitText("tbody", "shards/0040")
	p.eval("scrollTo(0, 900)")
	p.visit("#/locks?prefix=shards/005")
	p.awaitText("tbody", "shards/0059")
	p.visit("#/locks?cursor=shards/0050")
	p.awaitText("tbody", "shards/0099")
	p.await("scrollY === 0")
	p.eval("scrollTo(0, 300)")
	p.eval("history.go(-2)")
	p.await("scrollY === 900")
	p.eval("history.go(2)")
	p.await("scrollY === 300")
}

func TestConsoleExplainsBadParameters(t *testing.T) {
	t.Parallel()
	p := openConsole(t, startServer(t, nil, server.Config{}).url, "")
	for fragment, want := range map[string]string{
		"#/sessions?state=bogus":       "“bogus” is not a valid value for “state”",
		"#/sessions?cursor=x":          "“x” is not a valid value for “cursor”",
		"#/locks?contended=0":          "“0” is not a valid value for “contended”",
		"#/lock":                       "“name” is missing",
		"#/lock?name=L&queue=-1":       "“-1” is not a valid value for “queue”",
		"#/session":                    "“id” is missing",
		"#/session?id=1&requested=1.5": "“1.5” is not a valid value for “requested”",
		"#/deadlock":                   "“revision” is missing",
		"#/deadlock?revision=" + strings.Repeat("9", 20): "is not a valid value for “revision”",
		"#/problems?expiries=x":                          "“x” is not a valid value for “expiries”",
		"#/search?contains=" + strings.Repeat("x", 2000): "contains must",
	} {
		p.visit(fragment)
		p.awaitText("main", want)
		p.wantText("h1", "This address is not valid")
	}
}

func TestConsoleShowsTheEndsOfLongNames(t *testing.T) {
	t.Parallel()
	// The result lists the names whose last character is cut off.
	const clipped = `[...document.querySelectorAll("main bdi")].filter((name) => {
		const text = name.firstChild;
		const range = new Range();
		range.setStart(text, text.length - 1);
		range.setEnd(text, text.length);
		const end = range.getBoundingClientRect();
		if (!/-(east|west)$/.test(name.title)) return false;
		for (let e = name; e; e = e.parentElement) {
			if (getComputedStyle(e).overflowX === "hidden" && end.right > e.getBoundingClientRect().right + 1) return true;
		}
		return !name.title.endsWith(text.data.slice(-4));
	}).map((name) => name.title)`
	history := new(past)
	const stem = "nightly-revenue-reconciliation-for-all-customers-in-region"
	lock := "warehouse/" + strings.Repeat("partitions/", 12) + "us-east"
	history.job(9, stem+"-east", "batch-worker-pool-production-east", lock)
	history.job(8, stem+"-west", "batch-worker-pool-production-west", lock)
	p := openConsole(t, history.serve(t, server.Config{}).url, "")
	for name, fragment := range map[string]string{
		"overview": "#/",
		"sessions": "#/sessions",
		"locks":    "#/locks",
		"lock":     "#/lock?name=" + lock,
		"session":  sessionPage(stem+"-west", "batch-worker-pool-production-west"),
	} {
		p.visit(fragment)
		p.awaitText("main", stem)
		for _, width := range []int64{phoneWidth, desktopWidth} {
			p.emulate("light", width)
			p.screenshot(fmt.Sprint("long-", name, "-", width))
			p.wantNoOverflow(name)
			if names := p.eval("%s", clipped); names != "" {
				t.Errorf("%s at %d px cuts off the end of %s", name, width, names)
			}
		}
	}
}

func TestConsoleSaysWhatRevokingDoesToAWaitingJob(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.job(9, "holder", "h", "L")
	history.job(8, "waiter", "h", "L")
	history.job(7, "holding-waiter", "h", "K", "L")
	p := openConsole(t, history.serve(t, server.Config{}).url, sessionPage("waiter", "h"))
	p.click("main button", "Revoke session")
	p.awaitText("dialog", "the job stops waiting")
	p.click("dialog label", "Force")
	p.awaitText("dialog", "queues again")
	if text := p.text("dialog"); strings.Contains(text, "asked to stop") || strings.Contains(text, "stops waiting") {
		t.Errorf("the dialog promises that the job stops: %s", text)
	}
	p.audit("revoke-waiter")

	p.visit(sessionPage("holding-waiter", "h"))
	p.click("main button", "Revoke session")
	p.awaitText("dialog", "Its queued request is canceled, and its leases are revoked.")
	p.click("dialog label", "Force")
	p.awaitText("dialog", "its locks pass on. A live job that has not started yet queues again.")
}
