//go:build integration

package browser

import (
	"cmp"
	"flag"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/leasekeeper/lkactor/actors/server"
)

var screenshotDir = flag.String("screenshots", "", "save a screenshot of every console page in this directory")

// axeSource returns the accessibility checker, which .ci/run installs.
func axeSource(t *testing.T) string {
	home, _ := os.UserHomeDir()
	cache := cmp.Or(os.Getenv("XDG_CACHE_HOME"), filepath.Join(home, ".cache"))
	source, err := os.ReadFile(filepath.Join(cache, "lkactor-ci/npm/node_modules/axe-core/axe.min.js"))
	if err != nil {
		t.Fatalf("install axe-core as .ci/run does: %v", err)
	}
	return string(source)
}

// audit checks the current page for accessibility in both color schemes, and for its width on a
// phone.
func (p *consoleTab) audit(name string) {
	p.t.Helper()
	if p.eval("typeof axe") == "undefined" {
		p.eval("(() => { %s\n})()", axeSource(p.t))
	}
	p.await("document.getAnimations().length === 0")
	for _, scheme := range []string{"light", "dark"} {
		p.emulate(scheme, desktopWidth)
		p.screenshot(name + "-" + scheme)
		violations := p.eval(`axe.run({ preload: false, resultTypes: ["violations"] }).then(({ violations }) =>
			violations.map((v) => v.id + ": " + v.nodes[0].html + "\n" + v.nodes[0].failureSummary).join("\n"))`)
		if violations != "" {
			p.t.Errorf("%s in %s:\n%s", name, scheme, violations)
		}
	}
	p.wantNoOverflow(name)
	p.emulate("light", phoneWidth)
	p.screenshot(name + "-phone")
	p.wantNoOverflow(name)
	p.emulate("light", desktopWidth)
}

// wantNoOverflow fails if the page scrolls sideways, or a card or dialog cuts off its content.
func (p *consoleTab) wantNoOverflow(name string) {
	p.t.Helper()
	wide := p.eval(`[...document.querySelectorAll("html, .card, dialog")]
		.filter((e) => e.scrollWidth > e.clientWidth).map((e) => e.dataset.key ?? e.tagName)`)
	if wide != "" {
		p.t.Errorf("%s: too wide at %s px: %s", name, p.eval("innerWidth"), wide)
	}
}

func (p *consoleTab) screenshot(name string) {
	if *screenshotDir != "" {
		image, err := chromedp.Run(p.ctx, chromedp.FullScreenshot(100))
		must(p.t, err)
		path := filepath.Join(*screenshotDir, name+".png")
		must(p.t, os.WriteFile(path, image, 0o644))
	}
}

func sessionPage(name, host string) string { return "#/session?id=" + jobID(name, host) }

func TestConsolePages(t *testing.T) {
	t.Parallel()
	// The fleet's engine answers the calls, and a real cluster reports its status.
	cluster := startCluster(t)[0]
	front := startProxy(t, newFleet().serve(t, server.Config{}), cluster)
	p := openConsole(t, front.url, "")
	p.awaitText("header", "Healthy")
	for _, page := range []struct {
		name, fragment string
		want           []string
	}{
		{"overview", "", []string{
			"Sessions 72 Held locks 2,015 Contended locks 13 Waiters 20 longest 3", "Leader since", "/s over 1m",
			"Wait of granted requests",
			"schema-migration db-ops-02 warehouse/schema", "8 deep", "train-ranker-1 +3",
			"export-us-west batch-11 exports/daily",
			"apply-refunds on billing-03 was aborted", "export-latam on batch-05 lost exports/daily (token 3)",
			"A job tried to write key part-0007.parquet under exports/daily with token 3, last held by export-latam",
		}},
		{"locks", "#/locks", []string{
			"config/flags shared api-1 +2 web-01 pid=", "cron/backup minimum hold",
			"gpu/a100 semaphore 4/4 train-ranker-1 +3",
		}},
		{"sessions", "#/sessions?prefix=export", []string{"export-canada waiting batch-04 – exports/daily"}},
		{"search", "#/search?prefix=export", []string{
			"export-finance waiting", "exports/daily exclusive export-us-west",
		}},
		{"lock", "#/lock?name=exports/daily", []string{
			"1 export-canada batch-04", "2 export-nordics", "export-latam batch-05 session expired 3 2m 15s",
			"Write rejected",
		}},
		{"session", sessionPage("send-digest", "batch-12"), []string{
			"schema-migration on db-ops-02 has held warehouse/schema",
		}},
		{"session-semaphore", sessionPage("train-ranker-5", "gpu-05"), []string{
			"Root blockers", "And 1 more", "2 more",
		}},
		{"session-root", sessionPage("schema-migration", "db-ops-02"), []string{
			"load-orders", "ticket OPS-4127", "8 sessions, directly or through others",
			"send-digest batch-12 reports/site publish-report",
		}},
		{"session-ended", sessionPage("sync-crm", "batch-12"), []string{
			"not open", "sync-crm on batch-12 lost crm/contacts",
		}},
		{"lock-min-hold", "#/lock?name=cron/backup", []string{"backup-postgres on db-ops-01 has finished"}},
		{"problems", "#/problems", []string{
			"Show the cycle", "crm/contacts", "The store had accepted 4", "only the built-in store",
		}},
	} {
		p.visit(page.fragment)
		p.awaitText("main", page.want[0])
		p.wantText("main", page.want...)
		p.audit(page.name)
	}

	p.click("a", "Show the cycle")
	p.awaitText("main", "apply-refunds on billing-03 was the youngest session on the cycle")
	p.wantText(".graph .root", "apply-refunds VICTIM")
	p.wantText(".loop", "waits for billing/ledger held by settle-payments", "billing/invoices held by issue-invoices")
	p.audit("deadlock")

	p.visit("#/lock?name=exports/daily")
	p.click("button", "Revoke")
	p.awaitText("dialog", "export-us-west")
	p.wantCount(".timeline .bar.held", 4)
	p.wantCount(".timeline .bar.bad + .cross", 1)
	p.wantCount(".timeline .bar.waiting", 8)
	p.audit("revoke")
}

// The console runs behind a proxy here, under a path that the server knows nothing about.
func TestConsoleStates(t *testing.T) {
	t.Parallel()
	s := startServer(t, nil, server.Config{Authenticate: byRole})
	front := startProxy(t, s, s)
	p := openConsole(t, front.url, "#/lock?name=secret")
	p.signIn("wrong")
	p.awaitText("[role=alert]", "invalid API key")
	p.audit("sign-in")
	p.signIn("user:team/")
	p.awaitText("h1", "Permission denied")
	p.wantText("main", `lock "secret"`, "user on “team/”")
	if stored := p.eval("document.cookie + localStorage.length"); stored != "0" {
		t.Errorf("the login is in a cookie or outlasts the browser: %s", stored)
	}
	p.audit("denied")

	func() {
		front.held.Lock()
		defer front.held.Unlock()
		p.visit("#/")
		p.awaitText("[role=status]", "Loading")
		p.audit("loading")
	}()
	p.awaitText("pre", "--api-key-file api.key --lock team/my-first-lock -- sleep 60")
	p.wantCount(".tile", 0)
	p.audit("empty-team")

	p.click("button", "Sign out")
	p.signIn("viewer")
	p.awaitText("main", "In memory")
	p.wantText("pre", "lkactor run", "--lock my-first-lock")
	p.audit("empty")

	s.start("first", "team/L")
	p.visit("#/locks")
	p.awaitText("tbody", "team/L")
	front.status.Store(http.StatusBadGateway)
	p.refresh()
	p.awaitText("[role=alert]", "Cannot reach the server")
	p.wantText("body", "Disconnected", "team/L")
	p.audit("stale")
	p.visit("#/sessions")
	p.awaitText("h1", "Cannot reach the server")
	p.audit("disconnected")
	front.status.Store(0)
	p.awaitText("tbody", "first") // the page retries by itself
	p.wantCount("[role=alert] *", 0)

	for fragment, want := range map[string]string{
		"#/constructor":         "Page not found",
		"#/deadlock?revision=1": "not available",
		"#/locks?prefix=%":      "No matching lock",
		"#/lock?name=unused":    "No lease has ended",
	} {
		p.visit(fragment)
		p.awaitText("main", want)
	}
}
