//go:build integration

package browser

import (
	"testing"

	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func (p *past) resize(ago float64, lock string, size uint32) {
	cmd := p.add(ago, &pb.Request{Op: &pb.Request_Resize{Resize: &pb.ResizeRequest{Lock: lock, Size: &size}}})
	cmd.User = "ann"
}

func (j *job) takeSlot(ago float64, pool string) *job {
	return j.request(ago, &pb.AcquireRequest{Lock: pool, Mode: pb.Mode_MODE_SHARED, Limit: 8})
}

func TestConsoleShowsAPause(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.job(900, "bystander", "ci", "table")
	history.job(800, "running", "ci").takeSlot(800, "db pool").acquire(790, "table")
	history.job(780, "busy", "ci").takeSlot(780, "db pool")
	history.resize(700, "db pool", 0)
	history.job(600, "stuck", "ci", "report").takeSlot(600, "db pool")
	history.job(500, "behind", "ci", "report")
	history.resize(400, "idle", 0)
	set := &pb.AcquireRequest{Locks: []*pb.Claim{{Lock: "idle", Mode: pb.Mode_MODE_SHARED, Limit: 8}, {Lock: "other"}}}
	history.job(300, "set", "ci").request(300, set)
	const unset = "lkactor pool unset 'db pool'"

	p := openConsole(t, history.serve(t, server.Config{}).url, "#/")
	const roots = "[data-key='Root blockers']"
	p.awaitText(roots, "pause – db pool")
	p.wantText(roots, unset, "lkactor pool unset idle")
	p.wantText("[data-key=paused]", "2 pools paused")
	p.screenshot("overview-paused")

	p.visit("#/locks")
	p.awaitText("tbody", "db pool semaphore 2/0 paused running")
	p.wantText("tbody", "idle paused –")
	p.screenshot("locks-paused")

	p.visit("#/lock?name=db+pool")
	p.awaitText("[data-key=size]", "User ann paused db pool at")
	p.wantText("[data-key=size]", unset)
	p.wantText(".tiles", "2 of 0")
	p.wantText("[data-key=Queue]", "semaphore of 8 paused")
	p.wantCount("[data-key=roots]", 0)
	p.screenshot("lock-paused")

	p.visit("#/lock?name=idle")
	p.awaitText(".heading", "idle paused")
	p.wantText(".tiles", "0 of 0")

	p.visit("#/session?id=" + jobID("behind", "ci"))
	p.awaitText("[data-key=roots]", unset)
	p.wantCount("[data-key=roots] .cause", 1)
	p.wantCount("[data-key=roots] button", 0)
	p.wantCount(".node.root", 1)
	p.wantText(".node.root", "a pause")
	p.screenshot("session-paused")

	p.visit("#/session?id=" + jobID("busy", "ci"))
	p.awaitText("[data-key='Wait chain']", "no other is waiting for it")
	p.wantCount("[data-key^=Blocked]", 0)

	p.visit("#/session?id=" + jobID("set", "ci"))
	p.awaitText("[data-key^=Requested]", "idle semaphore of 8 paused busy")
}

func TestConsoleShowsASize(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.resize(900, "db", 2)
	history.job(800, "holder", "ci").takeSlot(800, "db").acquire(600, "app/table")
	history.job(790, "other", "ci").takeSlot(790, "db")
	history.job(700, "waiter", "ci", "app/table").takeSlot(650, "db")
	history.resize(500, "db", 1)
	history.job(400, "late", "ci").takeSlot(400, "db")
	history.job(300, "former", "ci").takeSlot(300, "gpu").close(290)
	history.job(200, "upgrade", "ci", "gpu")

	p := openConsole(t, history.serve(t, server.Config{}).url, "#/")
	p.awaitText("[data-key='Root blockers']", "db size 1")
	p.wantText(".problems", "because a pool was resized")
	p.click(".problems a", "Show the cycle")
	p.awaitText("[data-key^=Caused]", "User ann set the size of db to 1.")
	p.screenshot("deadlock-resize")

	p.visit("#/session?id=" + jobID("late", "ci"))
	p.awaitText("[data-key=roots]", "That replaces the limit of 8 that its jobs ask for.")

	p.visit("#/lock?name=db")
	p.awaitText(".tiles", "2 of 1")
	p.wantText("[data-key=size]", "User ann set the size of db to 1 at")

	// The lock remembers the limit of its former job, but that does not apply to an exclusive lease.
	p.visit("#/lock?name=gpu")
	p.awaitText(".heading", "gpu exclusive")
	p.wantText(".tiles", "Holders 1 Waiters")
	p.wantCount("[data-label=Slot]", 0)
}

func TestConsoleHidesTheResizedPoolOfADeadlock(t *testing.T) {
	t.Parallel()
	history := new(past)
	history.resize(900, "db", 2)
	history.job(850, "waiter", "ci", "app/table").takeSlot(650, "db")
	history.job(800, "other", "ci").takeSlot(800, "db")
	history.job(790, "holder", "ci").takeSlot(790, "db").acquire(600, "app/table")
	history.resize(500, "db", 1)

	p := openConsole(t, history.serve(t, server.Config{Authenticate: byRole}).url, "#/problems")
	p.signIn("viewer:app/")
	p.awaitText(".problems", "because a pool was resized")
	p.click(".problems a", "Show the cycle")
	p.awaitText("[data-key^=Caused]", "An admin resized a pool outside your prefixes.")
}
