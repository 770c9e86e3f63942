//go:build integration

package browser

import (
	"fmt"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestConsoleFollowsNestedJobs(t *testing.T) {
	t.Parallel()
	history := new(past)
	nest := func(parent *job, name, lock string) {
		j := history.job(70, name, "h")
		j.open.Metadata[pb.MetadataParents] = parent.id
		j.acquire(70, lock)
	}
	history.job(90, "vacuum", "h", "tables")
	nest(history.job(80, "outer", "h", "staging"), "inner", "tables")
	history.job(60, "third", "h", "staging")

	left := history.job(90, "left", "h", "a")
	right := history.job(90, "right", "h", "b")
	nest(left, "left-step", "b")
	right.acquire(60, "a")

	p := openConsole(t, history.serve(t, server.Config{}).url, "")
	p.awaitText(rootsCard, "vacuum h tables")
	p.wantText(rootsCard, "2 jobs", "cycle")
	p.wantCount(rootsCard+" tbody tr", 2)

	p.visit("#/sessions?state=waiting")
	p.awaitText("tbody", "outer waiting h staging tables (nested job)")
	p.visit(sessionPage("outer", "h"))
	p.awaitText(".heading", "outer waiting")

	p.visit("#/lock?name=staging")
	p.awaitText(".callout", "vacuum on h has held tables")
	p.visit(sessionPage("third", "h"))
	p.awaitText(".graph .self", "third")
	p.wantText(".graph", "inner NESTED", "vacuum ROOT BLOCKER")
	p.wantCount(".callout .cause", 1)
	p.screenshot("session-nested")

	for _, name := range []string{"left", "right", "left-step"} {
		p.visit(sessionPage(name, "h"))
		p.awaitText(".graph .self", name)
		p.wantText(".callout", "The service does not break such a cycle")
		p.wantText(".graph .root", "CYCLE")
	}
	p.screenshot("session-nested-cycle")
}

func TestConsoleDividesBlockedJobsAmongTheHoldersLocks(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.job(90, "holder", "h", "quiet", "busy")
	history.job(80, "oldest", "h", "quiet")
	for i := range 5 {
		history.job(70, fmt.Sprint("queued-", i), "h", "busy")
	}
	p := openConsole(t, history.serve(t, server.Config{}).url, "")
	p.awaitText(rootsCard, "holder h busy (5) quiet (1)")
	p.wantText(rootsCard, "6 jobs")
}

func TestConsoleShowsTheWorstBlockers(t *testing.T) {
	t.Parallel()
	history := new(past)
	for i := range 14 {
		lock := fmt.Sprint("lock-", i)
		history.job(200, fmt.Sprint("holder-", i), "h", lock)
		history.job(float64(190-i), fmt.Sprint("waiter-", i), "h", lock)
	}
	history.job(90, "popular", "h", "busy")
	for i := range 120 {
		history.job(80, fmt.Sprint("queued-", i), "h", "busy")
	}
	p := openConsole(t, history.serve(t, server.Config{}).url, "")
	p.awaitText(rootsCard, "10 of 15")
	p.wantText(rootsCard, "holder-0 h lock-0", "popular h busy", "120 jobs")
	p.screenshot("overview-worst")
}

func TestConsoleHidesTheLocksOfOtherPrefixesInSharesAndNestedWaits(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.job(90, "holder", "h", "team/a", "team/b", "secret/a")
	history.job(80, "first", "h", "team/a")
	history.job(80, "second", "h", "team/b")
	outer := history.job(80, "outer", "h", "team/c")
	inner := history.job(70, "inner", "h")
	inner.open.Metadata[pb.MetadataParents] = outer.id
	inner.acquire(70, "secret/a")

	p := openConsole(t, history.serve(t, server.Config{Authenticate: byRole}).url, "")
	p.signIn("viewer:team/")
	for _, page := range []struct{ fragment, want string }{
		{"", "holder h team/a (1) team/b (1)"},
		{"#/sessions", "outer waiting"},
		{"#/jobs", "outer active"},
	} {
		p.visit(page.fragment)
		p.awaitText("main", page.want)
		if text := p.text("main"); strings.Contains(text, "secret") || strings.Contains(text, "inner") {
			t.Errorf("%q shows another prefix: %s", page.fragment, text)
		}
	}
}
