//go:build integration

package browser

import (
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestConsoleSaysWhyAJobDidNotRun(t *testing.T) {
	t.Parallel()
	history := new(past)
	deploy := func(ago float64, name string, latest int64, once string) *job {
		return history.job(ago, name, "ci").request(ago, &pb.AcquireRequest{Lock: "prod", Latest: latest, Once: once})
	}
	markDone := func(ago float64, once string, token int64) {
		req := &pb.MarkDoneRequest{Lock: "prod", Once: once, Token: token}
		history.add(ago, &pb.Request{Op: &pb.Request_MarkDone{MarkDone: req}})
	}
	first := deploy(100, "deploy-4", 4, "2026-12-28")
	markDone(90, "2026-12-28", 1)
	first.close(89)
	deploy(80, "again", 0, "2026-12-28").close(79)
	deploy(75, "deploy-3", 3, "").close(74)
	deploy(70, "deploy-5", 5, "")
	replaced := deploy(60, "deploy-6", 6, "")
	deploy(40, "deploy-7", 7, "<img src=x>\u202e"+strings.Repeat("W", 50))
	replaced.close(39)
	history.write(30, "prod", "k", 2)
	markDone(20, "sunday", 1)

	p := openConsole(t, history.serve(t, server.Config{}).url, "#/lock?name=prod")
	const replacement = "deploy-6 on ci with version 6 was replaced by version 7 of deploy-7 on ci."
	p.awaitText(".skips", replacement)
	p.wantText(".skips", "again on ci was skipped, already done for 2026-12-28.", "version 4, which prod had recorded")
	p.wantText("[data-key=Holders] [data-label=Version]", "5")
	p.wantText("[data-key=Queue]", "7 <img src=x>", "takes over the position and the wait")
	p.wantText("[data-key=History]", "deploy-4 ci 4 2026-12-28")
	p.wantCount("[data-key=History] tbody tr", 1)
	p.wantText("main", "tried to record sunday as done")
	p.wantCount(".bar.held", 2)
	p.wantCount(".bar[title$=replaced]", 2)
	p.audit("lock-skips")

	p.click(".skips a", "deploy-6")
	p.awaitText(".heading", "deploy-6 ended")
	p.wantText(".skips", replacement)
}
