//go:build integration

package browser

import (
	"fmt"
	"testing"

	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestConsoleShowsASet(t *testing.T) {
	t.Parallel()
	history := new(past)
	loader := history.job(700, "loader", "ci", "in/0700")
	set := new(pb.AcquireRequest)
	for i := range 1500 {
		set.Locks = append(set.Locks, &pb.Claim{Lock: fmt.Sprintf("in/%04d", i), Mode: pb.Mode_MODE_SHARED})
	}
	history.job(630, "report", "ci").request(630, set)
	history.job(20, "mailer", "ci", "in/0900", "in/1499")
	loader.close(10)

	p := openConsole(t, history.serve(t, server.Config{}).url, "#/session?id="+jobID("report", "ci"))
	const requested = "[data-key^=Requested]"
	p.awaitText(requested, "1,500 locks: 2 busy, 1,498 free")
	p.wantText(requested+" tbody tr:nth-child(2)", "in/1499", "busy")
	p.wantCount(requested+" tbody tr", 50)
	p.wantText("[data-key=Details]", "in/0900 +1,499")
	p.click(requested+" .pager a", "Next")
	p.awaitText(requested+" tbody tr", "in/0048")

	p.visit("#/lock?name=in/0900")
	p.awaitText("[data-key=Queue]", "1,500 locks")
	p.wantText(".tiles", "10m")
	p.wantCount(".bar.waiting[title^=Is][style*='width: 0']", 1)

	p.visit("#/lock?name=in/0700")
	p.awaitText("[data-key=History]", "loader")
	p.wantCount("[data-key=History] tbody tr", 1)
}
