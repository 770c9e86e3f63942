//go:build integration

package browser

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// newPastWithOutage returns a holder, a waiter and a pause that precede an outage of two hours.
func newPastWithOutage() *past {
	history := &past{outages: []outage{{310, 300}}, frozen: 2 * time.Hour}
	history.job(700, "holder", "h", "L")
	history.job(600, "waiter", "h", "L")
	history.resize(650, "pool", 0)
	history.job(640, "pooled", "h").takeSlot(640, "pool")
	return history
}

func TestConsoleTimesIncludeOutages(t *testing.T) {
	t.Parallel()
	wantTimesWithOutage(t, newPastWithOutage())
}

func TestConsoleTimesIncludeOutagesBeforeASnapshot(t *testing.T) {
	t.Parallel()
	history := newPastWithOutage()
	history.snapshot = func(*pb.EngineState) {}
	wantTimesWithOutage(t, history)
}

func TestConsoleShowsBoundsIfASnapshotLacksTheOutages(t *testing.T) {
	t.Parallel()
	history := newPastWithOutage()
	history.snapshot = func(state *pb.EngineState) {
		if field := state.ProtoReflect().Descriptor().Fields().ByName("standstills"); field != nil {
			state.ProtoReflect().Clear(field)
		}
	}
	s := history.serve(t, server.Config{})
	s.start("later", "M")
	p := openConsole(t, s.url, "#/lock?name=L")
	p.awaitText("[data-key=Holders]", "holder")
	p.wantText("[data-key=Holders]", " or earlier ≥ 1")
	p.wantText("[data-key=Queue]", " or earlier ≥ 1")
	p.visit("#/lock?name=pool")
	p.awaitText(".callout", "paused pool at")
	p.wantText(".callout", " or earlier.")
	p.visit("#/locks")
	p.awaitText("tbody", "≥ 1")
	p.visit("#/lock?name=M")
	p.awaitText("[data-key=Holders]", "later")
	if text := p.text("main"); strings.Contains(text, "earlier") || strings.Contains(text, "≥") {
		t.Errorf("a lease from after the snapshot has no exact time: %s", text)
	}
}

func wantTimesWithOutage(t *testing.T, history *past) {
	p := openConsole(t, history.serve(t, server.Config{}).url, "#/lock?name=L")
	start := history.commands[0].GetTick().WallTime.AsTime()
	timeOf := func(ago time.Duration) string {
		return p.eval("new Date(%d).toTimeString().slice(0, 8)", start.Add(pastLength-ago).UnixMilli())
	}
	p.awaitText("[data-key=Holders]", "holder")
	p.wantText("[data-key=Holders]", timeOf(700*time.Second))
	p.wantText("[data-key=Queue]", timeOf(600*time.Second))
	p.wantText("[data-key=Holders]", " 2h 1")
	p.wantCount(`.bar[title*="for 2h "]`, 2)
	p.visit(sessionPage("waiter", "h"))
	p.awaitText(".callout", "holder")
	p.wantText(".callout", timeOf(700*time.Second), "for 2h 1")
	p.visit("#/")
	p.awaitText(rootsCard, "holder")
	p.wantText(".tiles", "longest 2h 1")

	// The page computes the time of a pause from a duration, so it may be off by the call's latency.
	for _, page := range []string{"#/lock?name=pool", sessionPage("pooled", "h")} {
		p.visit(page)
		p.awaitText(".callout", "paused pool at")
		offset := p.eval(`(() => {
			const [, day, clock] = %s.match(/paused pool at (\S+ )?([\d:]{8})/);
			const want = new Date(%d);
			return Math.abs(new Date((day ?? want.toLocaleDateString("sv") + " ") + clock) - want);
		})()`, textOf(".callout"), start.Add(pastLength-650*time.Second).UnixMilli())
		if millis, err := strconv.Atoi(offset); err != nil || millis > int(waitTimeout.Milliseconds()) {
			t.Errorf("on %s, the time of the pause is off by %s ms", page, offset)
		}
	}
}

func TestConsoleChartsLeaveAGapForAnOutage(t *testing.T) {
	t.Parallel()
	history := &past{outages: []outage{{20, 10}}, frozen: 2 * time.Hour}
	history.job(30, "before", "h", "L")
	p := openConsole(t, history.serve(t, server.Config{}).url, "")
	p.awaitText("[data-key='Grant rate']", "/s over")
	if peak := p.text("[data-key='Grant rate'] .peak"); peak != "" {
		t.Errorf("the last minutes show a grant from two hours ago, with a rate of %s", peak)
	}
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
