//go:build integration

package browser

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestConsoleShowsYieldsAsWaiting(t *testing.T) {
	t.Parallel()
	history := new(past)
	report := history.job(100, "report", "ci", "orders")
	yield := &pb.ReleaseRequest{SessionId: jobID("report", "ci"), Lock: "orders", Token: 1, Yielded: true}
	history.add(90, &pb.Request{Op: &pb.Request_Release{Release: yield}})
	history.job(80, "loader", "ci", "orders")
	history.job(70, "mailer", "ci", "orders")
	report.request(60, &pb.AcquireRequest{Lock: "orders", Waited: durationpb.New(2 * time.Hour)})

	p := openConsole(t, history.serve(t, server.Config{}).url, "#/lock?name=orders")
	p.awaitText(".tiles", "2h")
	p.wantText("[data-key=History]", "No lease has ended recently.")
	p.wantCount(".bar.held", 1)
	p.wantCount(".bar.waiting[title$=unused]", 1)
}
