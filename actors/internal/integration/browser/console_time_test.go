//go:build integration

package browser

import (
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestConsoleShowsWhenLeasesAndWaitsBeganBeforeAnOutage(t *testing.T) {
	t.Parallel()
	history := &past{outages: []outage{{310, 300}}, frozen: 2 * time.Hour}
	history.job(700, "holder", "h", "L")
	history.job(600, "waiter", "h", "L")
	p := openConsole(t, history.serve(t, server.Config{}).url, "#/lock?name=L")
	start := history.commands[0].GetTick().WallTime.AsTime()
	timeOf := func(ago time.Duration) string {
		return p.eval("new Date(%d).toTimeString().slice(0, 8)", start.Add(pastLength-ago).UnixMilli())
	}
	p.awaitText("[data-key=Holders]", "holder")
	p.wantText("[data-key=Holders]", timeOf(700*time.Second))
	p.wantText("[data-key=Queue]", timeOf(600*time.Second))
	p.visit(sessionPage("waiter", "h"))
	p.awaitText(".callout", "holder")
	p.wantText(".callout", timeOf(700*time.Second))
}

func TestConsoleShowsTimesOfDay(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.job(900, "frozen", "h", "L").freeze(100)
	history.job(700, "holder", "h", "L")
	history.job(600, "waiter", "h", "L")
	s := history.serve(t, server.Config{})
	p := openConsole(t, s.url, "#/lock?name=L")
	zone := emulation.SetTimezoneOverrideParams{TimezoneID: "Asia/Tokyo"}
	_, err := chromedp.Call(p.ctx, emulation.SetTimezoneOverride, zone)
	must(t, err)
	p.do(chromedp.Reload())
	p.awaitText("[data-key=Holders]", "holder")
	p.wantText(".heading", "Times in Asia/Tokyo")

	problems := s.send(&pb.Request{Op: &pb.Request_ListProblems{ListProblems: new(pb.ListProblemsRequest)}})
	expired := problems.GetListProblems().Expiries[0].Time.AsTime()
	p.wantText(".problems time", expired.Add(9*time.Hour).Format(time.TimeOnly))

	const hasTime = `/\d\d:\d\d:\d\d/.test(%s)`
	for _, card := range []string{"Holders", "Queue", "History"} {
		p.await(hasTime, textOf("[data-key="+card+"]"))
	}
	p.visit(sessionPage("waiter", "h"))
	p.await(hasTime, textOf(".callout"))
	p.visit("#/")
	p.await(hasTime, textOf(".chart .axis"))

	// In Tokyo, it is now a minute past midnight.
	got := p.eval(`import("./console/format.js").then(({ timeBefore }) => {
		const now = Date.now;
		const app = { loadedAt: Date.parse("2026-03-01T15:01:00Z") };
		Date.now = () => app.loadedAt;
		const times = [timeBefore(app, "55s"), timeBefore(app, "65s")];
		Date.now = now;
		return times;
	})`)
	if want := "00:00:05,2026-03-01 23:59:55"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
