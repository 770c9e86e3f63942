//go:build linux && integration

package e2e

import (
	"context"
	"errors"
	"maps"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

func TestExplainNamesExactlyTheBadJobsOfANight(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	_, address := sh.serve("")
	c := dial(t, client.Config{Endpoints: []string{address}})

	holder := sh.holder("--name run-holder --lock busy")
	goNight(t, c)
	actorNight(t, c)
	pythonNight(sh)
	runNight(sh)
	holder.finish(0, "")
	// The history is written in the background, in order.
	sh.run("lkactor run --name last --lock last -- false", 1, "")
	sh.await("lkactor explain", `(?s)"last".*failed`)

	want := map[string]string{
		"go-failed":       "1 failed",
		"go-panicked":     "1 panicked",
		"go-canceled":     "1 canceled",
		"go-gave-up":      `1 gave up waiting for "busy"`,
		"go-lost":         "1 revoked by an operator",
		"actor-failed":    "1 failed",
		"actor-panicked":  "1 panicked",
		"python-failed":   "1 failed",
		"python-session":  "1 failed",
		"python-canceled": "1 canceled",
		"python-gave-up":  `1 gave up waiting for "busy"`,
		"python-lost":     "1 revoked by an operator",
		"run-failed":      "5 failed with exit code 3",
		"run-missing":     "1 failed with exit code 127",
		"run-killed":      "1 failed with signal 9",
		"run-gave-up":     `1 gave up waiting for "busy"`,
		"run-canceled":    "1 canceled and ended with signal 15",
		"run-withdrawn":   `1 canceled while waiting for "busy"`,
		"run-lost":        "1 revoked by an operator",
		"last":            "1 failed with exit code 1",
	}
	explain := sh.start("lkactor explain --problems")
	explain.wait()
	report := explain.out.String()
	got := make(map[string]string)
	line := regexp.MustCompile(`(?m)^  "(.*)": (\d+) times?; the last, at .* on \S+, (.*)$`)
	for _, match := range line.FindAllStringSubmatch(report, -1) {
		got[match[1]] = match[2] + " " + match[3]
	}
	if !maps.Equal(got, want) {
		t.Errorf("got the failed jobs\n%v, want\n%v, in:\n%s", got, want, report)
	}
	sh.run("lkactor explain --problems --lock first", 0, `Failed jobs:\n  "python-session": 1 time`)
	sh.run("grep -r SECRET lkactor.data", 1, "^$")
}

func goNight(t *testing.T, c *client.Client) {
	run := func(ctx context.Context, name string, lock client.Claim, work func(*client.Group) error) {
		defer func() { _ = recover() }()
		j := client.Job{Name: name, Locks: []client.Claim{lock}}
		if name == "go-gave-up" {
			j.Locks = append(j.Locks, client.Lock("busy"))
			j.Wait = 2 * time.Second
		}
		_, _ = c.Run(ctx, j, func(_ context.Context, g *client.Group) error { return work(g) })
	}
	succeed := func(*client.Group) error { return nil }
	ctx := t.Context()
	lock := client.Lock("go")
	run(ctx, "go-good", client.Lock("go", client.Once("v")), succeed)
	run(ctx, "go-skipped", client.Lock("go", client.Once("v")), succeed)
	run(ctx, "go-refused", client.Lock("busy", client.NoWait()), succeed)
	run(ctx, "go-gave-up", lock, succeed)
	run(ctx, "go-failed", lock, func(*client.Group) error { return errors.New("SECRET") })
	run(ctx, "go-panicked", lock, func(*client.Group) error { panic("SECRET") })
	run(ctx, "go-lost", lock, func(g *client.Group) error {
		_, err := admin.New(c).Revoke(ctx, "go", g.Lease("go").Token(), true)
		return err
	})
	limited, cancel := context.WithCancel(ctx)
	defer cancel()
	run(limited, "go-canceled", lock, func(*client.Group) error {
		cancel()
		return limited.Err()
	})
}

// In actorNight, the panic of a job restarts its siblings.
func actorNight(t *testing.T, c *client.Client) {
	system := systemtest.New(t)
	done := make(chan *job.Done, 1)
	restartAll := actor.NewAllForOneStrategy(10, time.Hour, actor.DefaultDecider)
	scheduler := system.Root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
		switch msg := ctx.Message().(type) {
		case job.Task:
			msg.Locks = []client.Claim{client.Lock(msg.Name)}
			ctx.Spawn(job.Props(c, msg))
		case *job.Done:
			done <- msg
		}
	}, actor.WithSupervisor(restartAll)))

	system.Root.Send(scheduler, job.Task{Name: "actor-failed", Func: func(context.Context, *client.Group) error {
		return errors.New("SECRET")
	}})
	<-done

	started := make(chan struct{})
	attempts := 0
	system.Root.Send(scheduler, job.Task{Name: "actor-restarted", Func: func(ctx context.Context, _ *client.Group) error {
		attempts++
		if attempts > 1 {
			return nil
		}
		close(started)
		<-ctx.Done()
		return ctx.Err()
	}})
	<-started
	system.Root.Send(scheduler, job.Task{Name: "actor-panicked", Actor: func(*client.Group) *actor.Props {
		return actor.PropsFromFunc(func(ctx actor.Context) {
			if _, ok := ctx.Message().(*actor.Started); ok {
				panic("SECRET")
			}
		})
	}})
	<-done
	check(t, (<-done).Err)
}

const pythonJobs = `
import asyncio, subprocess, sys
from contextlib import suppress
import lkactor

def client(name):
    return lkactor.Client(name="python-" + name)

async def canceled():
    async with client("canceled").lock("python"):
        asyncio.current_task().cancel()
        await asyncio.sleep(60)

@client("failed").with_lock("python")
def failed():
    raise ValueError("SECRET")

with client("good").lock("python", once="v"):
    pass
with suppress(lkactor.AlreadyDoneError), client("skipped").lock("python", once="v"):
    pass
with suppress(lkactor.LockedError), client("refused").lock("busy", timeout=0):
    pass
with suppress(lkactor.LockedError), client("gave-up").lock("busy", timeout=0.1):
    pass
with suppress(ValueError):
    failed()
with suppress(ValueError), client("session").session() as session:
    with session.lock("first"):
        pass
    with session.lock("python"):
        raise ValueError("SECRET")
with suppress(asyncio.CancelledError):
    asyncio.run(canceled())
with suppress(lkactor.LeaseLostError), client("lost").lock("python") as lease:
    subprocess.run(["lkactor", "revoke", "--force", "--token", str(lease.token), "python"], check=True)
with client("exited").lock_all(["python", "other"]):
    sys.exit(0)
`

func usePython(sh *shell) {
	source, err := filepath.Abs("../../../actors/client/python")
	check(sh.t, err)
	sh.env = append(sh.env, "PYTHONPATH="+source)
}

func pythonNight(sh *shell) {
	usePython(sh)
	sh.write("night.py", pythonJobs)
	sh.run("python3 -B night.py", 0, "")
}

func runNight(sh *shell) {
	const run = "lkactor run --name "
	sh.run(run+"run-good --lock run --once v --latest 2 -- true", 0, "")
	sh.run(run+"run-skipped --lock run --once v -- false", 0, "")
	sh.run(run+"run-replaced --lock run --latest 1 -- false", 75, "")
	sh.run(run+"run-refused --lock busy --wait 0s -- false", 75, "")
	sh.run(run+"run-tolerant --lock busy --wait 10ms --conflict-exit-code 0 -- false", 0, "")
	sh.run(run+"run-gave-up --lock busy --wait 10ms -- true", 75, "")
	for range 5 {
		sh.run(run+"run-failed --lock run -- sh -c 'exit 3'", 3, "")
	}
	sh.run(run+"run-missing --lock run -- ./missing", 127, "")
	sh.run(run+"run-killed --lock run -- sh -c 'kill -9 $$'", 137, "")
	sh.run(run+`run-lost --lock run -- sh -c 'exec lkactor revoke --force --token $LKACTOR_TOKEN run'`, 79, "")
	for _, p := range []*process{
		sh.holder("--name run-canceled --lock run"),
		sh.waiter("run-withdrawn", "--lock busy"),
	} {
		p.signal(syscall.SIGTERM)
		p.exits(128+int(syscall.SIGTERM), "")
	}
}

func TestExplainFindsAPythonJobThatWasKilledWhileItWaited(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	sh.serve("")
	holder := sh.holder("--name holder --lock busy")
	usePython(sh)
	sh.write("wait.py", "import lkactor\nwith lkactor.Client(name='victim', ttl=2).lock('busy'):\n    pass\n")
	victim := sh.start("python3 -B wait.py")
	sh.await("lkactor explain --lock busy", `"victim" queued`)
	victim.signal(syscall.SIGTERM)
	victim.wait()
	for _, source := range []string{"", "lkactor.data"} {
		sh.await("lkactor explain --problems "+source, `(?s)Problems found.*"victim": 1 time.*while waiting for "busy"`)
	}
	holder.finish(0, "")
}
