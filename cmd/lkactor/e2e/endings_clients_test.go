//go:build linux

package e2e

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"syscall"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

// This file runs the job of a trial with each client that needs only Go, and checks its result.

// An endingClient is a way to run a job.
type endingClient struct {
	name    string
	applies func(ending) bool
	start   func(*trial) runningJob
}

// A runningJob is a job whose work, if it begins, goes on until finish is called.
type runningJob interface {
	awaitWork()
	// stop tells the job to stop, and awaitStop waits until its work has learned of that.
	stop()
	awaitStop()
	// awaitLoss waits until the work has learned that its lease is lost.
	awaitLoss()
	// finish lets the work take its last step, and checks the caller's result.
	finish()
}

var endingClients = []endingClient{
	{"Client.Run", appliesToGo, startRun},
	{"Task.Func", appliesToGo, startFunc},
	{"Task.Actor", appliesToActors, startActor},
	{"graph", func(e ending) bool { return e.graph != "-" }, startGraph},
	{"lkactor run", func(e ending) bool { return e.run != "-" }, startCommand},
}

func appliesToGo(e ending) bool { return e.goError != "-" }

// An actor has no error to return. It fails by panicking, and whenever its job stops it.
func appliesToActors(e ending) bool {
	return appliesToGo(e) && e.work != "fails" && e.work != "stop,succeeds"
}

var errWork = errors.New("the work failed")

func outcomeNames() map[client.Outcome]string {
	return map[client.Outcome]string{
		client.Succeeded:   "Succeeded",
		client.Skipped:     "Skipped",
		client.Failed:      "Failed",
		client.Panicked:    "Panicked",
		client.Canceled:    "Canceled",
		client.Revoked:     "Revoked",
		client.LeaseLost:   "LeaseLost",
		client.Interrupted: "Interrupted",
		client.NotRecorded: "NotRecorded",
		client.Replaced:    "Replaced",
		client.Busy:        "Busy",
		client.TimedOut:    "TimedOut",
	}
}

// A goJob is a job in the test's process.
type goJob struct {
	*trial
	cancel  func()
	failure error // what the work fails with

	group  *client.Group // set before began is closed
	began  chan struct{}
	mayEnd chan struct{}

	// These are set before ended is closed.
	result   client.Result
	err      error
	panicked any // what Client.Run has passed on
	ended    chan struct{}
}

func newGoJob(tr *trial) (*goJob, *client.Client) {
	j := &goJob{
		trial: tr, failure: errWork,
		began: make(chan struct{}), mayEnd: make(chan struct{}), ended: make(chan struct{}),
	}
	return j, dial(tr.t, client.Config{Endpoints: []string{tr.link.address}})
}

func (j *goJob) claims() []client.Claim {
	var options []client.Option
	if j.once {
		options = append(options, client.Once(onceValue))
	}
	if j.noWait {
		options = append(options, client.NoWait())
	}
	if j.latest != 0 {
		options = append(options, client.Latest(j.latest))
	}
	return []client.Claim{client.Lock(j.name, options...)}
}

func (j *goJob) perform(_ context.Context, g *client.Group) error {
	j.group = g
	close(j.began)
	select {
	case <-j.mayEnd:
	case <-j.ctx.Done():
	}
	switch j.lastStep() {
	case "fails":
		return errWork
	case "panics":
		panic("bug")
	}
	return nil
}

func startRun(tr *trial) runningJob {
	j, c := newGoJob(tr)
	ctx, cancel := context.WithCancel(tr.t.Context())
	j.cancel = cancel
	go func() {
		defer close(j.ended)
		defer func() { j.panicked = recover() }()
		j.result, j.err = c.Run(ctx, client.Job{Name: j.name, Locks: j.claims(), TTL: j.ttl, Wait: j.wait}, j.perform)
	}()
	return j
}

func startFunc(tr *trial) runningJob {
	j, c := newGoJob(tr)
	j.spawn(c, job.Task{Func: j.perform})
	return j
}

func startActor(tr *trial) runningJob {
	j, c := newGoJob(tr)
	if tr.toldToStop() {
		j.failure = context.Canceled
	}
	j.spawn(c, job.Task{Actor: func(g *client.Group) *actor.Props {
		return actor.PropsFromFunc(func(ctx actor.Context) {
			if _, ok := ctx.Message().(*actor.Started); ok && j.perform(g.Context(), g) == nil {
				ctx.Stop(ctx.Self())
			}
		})
	}})
	return j
}

// spawn runs task as the child of a scheduler.
func (j *goJob) spawn(c *client.Client, task job.Task) {
	task.Name = j.name
	task.Locks = j.claims()
	task.TTL = j.ttl
	task.Wait = j.wait
	system := systemtest.New(j.t)
	spawned := make(chan *actor.PID, 1)
	scheduler := system.Root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
		switch msg := ctx.Message().(type) {
		case *actor.Started:
			spawned <- ctx.Spawn(job.Props(c, task))
		case *job.Done:
			j.result, j.err = msg.Result, msg.Err
			close(j.ended)
		}
	}))
	j.t.Cleanup(func() { system.Root.Stop(scheduler) })
	pid := <-spawned
	j.cancel = func() { system.Root.Stop(pid) }
}

func (j *goJob) awaitClosed(what string, c <-chan struct{}) {
	j.t.Helper()
	select {
	case <-c:
	case <-j.ctx.Done():
		j.t.Fatalf("timed out waiting for %s", what)
	}
}

func (j *goJob) awaitWork() { j.awaitClosed("the work", j.began) }
func (j *goJob) stop()      { j.cancel() }
func (j *goJob) awaitStop() { j.awaitClosed("the stop", j.group.Context().Done()) }
func (j *goJob) awaitLoss() { j.awaitClosed("the loss", j.group.Lease(j.name).Context().Done()) }

func (j *goJob) finish() {
	close(j.mayEnd)
	j.awaitClosed("the result", j.ended)
	j.expect("the work was called", j.group != nil, j.begins())
	if j.panicked != nil {
		j.expect("Run panicked with", j.panicked, "bug")
		j.expect("outcome", "Panicked", j.outcome)
		return
	}
	j.expect("outcome", outcomeNames()[j.result.Outcome], j.outcome)
	j.expect("Started", j.result.Started, j.begins())
	j.expect("Skipped", j.result.Skipped, j.outcome == "Skipped")
	j.expect(fmt.Sprintf("matches of %q", fmt.Sprint(j.err)), j.matchedErrors(), j.goError)
}

// matchedErrors lists what the job's error matches, as in endingsTable.
func (j *goJob) matchedErrors() string {
	if j.err == nil {
		return "nil"
	}
	var names []string
	if _, ok := errors.AsType[*job.PanicError](j.err); ok {
		names = append(names, "panic")
	}
	for _, target := range []struct {
		name string
		err  error
	}{
		{"work", j.failure},
		{"LeaseLost", client.ErrLeaseLost},
		{"Revoked", client.ErrRevoked},
		{"NotRecorded", client.ErrNotRecorded},
		{"StaleToken", client.ErrStaleToken},
		{"Deadlock", client.ErrDeadlock},
		{"Replaced", client.ErrReplaced},
		{"Locked", client.ErrLocked},
		{"DeadlineExceeded", context.DeadlineExceeded},
	} {
		if errors.Is(j.err, target.err) {
			names = append(names, target.name)
		}
	}
	// The error of work that was told to stop may or may not match the cause.
	if errors.Is(j.err, context.Canceled) && !j.toldToStop() {
		names = append(names, "Canceled")
	}
	return strings.Join(names, ",")
}

// A processJob is a job in another process. SIGINT tells it to stop, its work prints what it
// learns, and the end of its input lets the work end.
type processJob struct {
	*trial
	*process
}

func (j processJob) awaitWork() { j.await("(?m)^working$") }
func (j processJob) stop()      { j.signal(syscall.SIGINT) }
func (j processJob) awaitStop() { j.await("(?m)^stopping$") }

// exit lets the work end, and returns the exit code.
func (j processJob) exit() int {
	j.stdin.Close()
	code := j.process.wait()
	j.expect("the work was called", strings.Contains(j.out.String(), "working\n"), j.begins())
	j.trial.t.Cleanup(func() {
		if j.trial.t.Failed() {
			j.trial.t.Logf("output:\n%s", &j.out)
		}
	})
	return code
}

// commandScript waits with "wait", because "read" can miss a signal that arrives just before it.
const commandScript = `
exec 3<&0
trap '' TERM
cat <&3 >/dev/null &
trap 'echo stopping' INT
trap 'echo lost' TERM
echo working
until wait $!; do :; done
case $1 in
fails) exit 3 ;;
killed) kill -KILL $$ ;;
esac
`

type commandJob struct{ processJob }

func startCommand(tr *trial) runningJob {
	flags := fmt.Sprintf("--server %s --name %s --lock %[2]s --ttl %v", tr.link.address, tr.name, tr.ttl)
	if tr.once {
		flags += " --once " + onceValue
	}
	if tr.noWait || tr.wait != 0 {
		flags += fmt.Sprint(" --wait ", tr.wait)
	}
	if tr.latest != 0 {
		flags += fmt.Sprint(" --latest ", tr.latest)
	}
	sh := newShell(tr.t)
	sh.write("work.sh", commandScript)
	return commandJob{processJob{tr, sh.start("lkactor run " + flags + " -- sh work.sh " + tr.lastStep())}}
}

// Before an expiry, a slow command may be killed before it can print anything.
func (j commandJob) awaitLoss() { j.await("(?m)^lost$|^lkactor: stopped the command") }

func (j commandJob) finish() { j.expect("exit code", strconv.Itoa(j.exit()), j.run) }
