//go:build integration

package browser

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// serveAfter runs play on a fake clock that starts at the given time, and then serves the data
// directory that it has left.
func serveAfter(t *testing.T, start time.Time, play func(*consoleServer)) *consoleServer {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(start))
		system := systemtest.New(t)
		journal, err := durable.Open(dir, durable.Config{})
		must(t, err)
		defer journal.Close()
		engine, err := actors.Start(system, actors.Config{Journal: journal, Inline: true, TokenFloor: actors.NoTokenFloor})
		must(t, err)
		defer func() { must(t, engine.Stop(t.Context())) }()
		time.Sleep(time.Second) // for the election
		play(&consoleServer{t: t, engine: engine})
	})
	journal, err := durable.Open(dir, durable.Config{})
	must(t, err)
	return startServer(t, journal, server.Config{})
}

func TestConsoleLinkFindsAJobDaysAfterItsEnd(t *testing.T) {
	t.Parallel()
	start := time.Now().Add(-72 * time.Hour).Truncate(time.Second)
	var export, frequent string
	s := serveAfter(t, start, func(s *consoleServer) {
		export = s.begin("export")
		s.send(acquireRequest(&pb.AcquireRequest{SessionId: export, Seq: 2, Lock: "reports/daily"}))
		time.Sleep(90 * time.Second)
		s.finish(export, succeeded)

		// A search lists only the latest 1,000 runs of a job.
		frequent = s.begin("poll")
		s.finish(frequent, succeeded)
		for range 1010 {
			time.Sleep(100 * time.Millisecond)
			s.finish(s.begin("poll"), succeeded)
		}
	})

	front := startProxy(t, s, s)
	front.failsRead.Store(true) // the page must ask for the locks again
	p := openConsole(t, front.url, "#/session?job=export&id="+export)
	p.awaitText(".heading", "export succeeded")
	p.awaitText(".facts", "Locks export, reports/daily")
	day := p.eval(`new Date(%d).toLocaleDateString("sv")`, start.UnixMilli())
	p.wantText(".facts", "Started "+day, "Ended 20", "Worked 1m 30s")
	p.audit("session-ended")

	p.visit("#/session?job=poll&id=" + frequent)
	p.awaitText(".heading", "poll succeeded")

	p.visit("#/session?job=export&id=" + jobID("export", "elsewhere"))
	p.awaitText("main", "the history begins at")
	if text := p.text("main"); strings.Contains(text, "never existed") {
		t.Errorf("the page doubts a job that may be older than the history: %s", text)
	}
}

func TestConsoleShowsTheTimesOfAFailedJobWithoutAHistory(t *testing.T) {
	t.Parallel()
	history := &past{outages: []outage{{310, 300}}, frozen: 72 * time.Hour}
	history.job(700, "friday", "h", "L").finish(600, exitCode3)
	p := openConsole(t, history.serve(t, server.Config{}).url, sessionPage("friday", "h"))
	p.awaitText(".facts", "Ended 20")
	p.wantText(".facts", "Locks include L")
}

func TestConsoleSaysThatAJobHadMoreLocksThanItShows(t *testing.T) {
	t.Parallel()
	ids := make(map[bool]string)
	s := serveAfter(t, time.Now().Add(-time.Hour), func(s *consoleServer) {
		s.begin("b")
		for _, noWait := range []bool{true, false} {
			ids[noWait] = s.send(openRequest("job", time.Hour, nil)).GetOpenSession().SessionId
			locks := []*pb.Claim{{Lock: "a", NoWait: noWait}, {Lock: "b", NoWait: noWait}, {Lock: "c", NoWait: noWait}}
			s.send(acquireRequest(&pb.AcquireRequest{SessionId: ids[noWait], Seq: 1, Locks: locks}))
			s.finish(ids[noWait], nil)
		}
	})

	p := openConsole(t, s.url, "#/session?job=job&id="+ids[true])
	p.awaitText(".heading", "job refused")
	p.awaitText(".facts", "Locks include b")
	p.visit("#/session?job=job&id=" + ids[false])
	p.awaitText(".heading", "job stopped waiting")
	p.awaitText(".facts", "Locks include b")
}
