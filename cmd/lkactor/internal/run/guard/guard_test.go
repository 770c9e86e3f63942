//go:build unix

package guard

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// TestMain also acts as the wrapper and the guard.
func TestMain(m *testing.M) {
	switch {
	case len(os.Args) > 1 && os.Args[1] == "wrapper":
		wrapperMain(os.Args[2])
	case len(os.Args) > 1 && os.Args[1] == Command:
		leftoverGrace = time.Hour // TestSignalsOfTheGuard checks the real value
		go func() {
			for range time.Tick(250 * time.Millisecond) {
				runtime.GC() // as during a long job; a finalizer must not close the connection
			}
		}()
		if err := Main(os.Args[2:]); err != nil {
			panic(err)
		}
	default:
		os.Exit(m.Run())
	}
	syscall.Exit(0) // with the race detector, os.Exit would pause for a second
}

// prelude has the functions that a script can use. The TTL is an hour, and left sets how much of it
// the lease has left. idle ends by itself, so that a broken guard fails the test. supervised waits
// until the guard forwards signals, by which time it has reported the job's process ID.
const prelude = `
left() { echo $1 >left; }
idle() { i=0; until [ -e done ] || [ $((i += 1)) -gt 400 ]; do sleep 0.05; done; [ -e done ] || echo survived; }
await() { i=0; until [ -e $1 ] || [ $((i += 1)) -gt 2000 ]; do sleep 0.01; done; }
supervised() { trap ': >forwarded' USR1; kill -USR1 $WRAPPER; await forwarded; }
`

// wrapperMain runs a script as a job, and prints the result. $WRAPPER is its process ID. If $GRACE
// is set, the job has that grace period instead of a lease. Its locks are lost once the file "lost"
// exists. It creates the file "signaled" when it has received SIGTERM. $LEFTOVER_WAIT sets
// Job.LeftoverWait.
func wrapperMain(script string) {
	deadline := Now() + time.Hour
	var previous time.Duration
	lost := make(chan struct{})
	go func() {
		defer close(lost)
		for range time.Tick(10 * time.Millisecond) {
			if _, err := os.Stat("lost"); err == nil {
				return
			}
		}
	}()
	job := Job{
		Args: []string{"sh", "-c", prelude + script},
		Lost: lost,
		Env:  append(os.Environ(), "WRAPPER="+strconv.Itoa(os.Getpid())),
		TTL:  time.Hour,
		Deadline: func() time.Duration {
			text, _ := os.ReadFile("left")
			left, err := time.ParseDuration(strings.TrimSpace(string(text)))
			if err == nil && left != previous {
				previous = left
				deadline = Now() + left
			}
			return deadline
		},
	}
	if grace, err := time.ParseDuration(os.Getenv("GRACE")); err == nil {
		job = Job{Args: job.Args, Env: job.Env, Lost: lost, Grace: grace}
	}
	job.LeftoverWait, _ = time.ParseDuration(os.Getenv("LEFTOVER_WAIT"))
	ctx, signals := CatchSignals(context.Background())
	signaled, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	defer context.AfterFunc(signaled, func() { _ = os.WriteFile("signaled", nil, 0o600) })()
	result, err := job.Run(ctx, signals)
	if err != nil {
		panic(err)
	}
	fmt.Println(describe(result))
}

func describe(r Result) string {
	text := fmt.Sprint("code ", r.Code)
	if r.Signal != 0 {
		text += ", " + r.Signal.String()
	}
	if r.Lost {
		text += ", lost"
	}
	if r.CutShort {
		text += ", cut short"
	}
	if r.Interrupted && os.Getenv("SHOW_INTERRUPTED") != "" {
		text += ", told to stop"
	}
	if r.StartError != "" {
		text += ", " + r.StartError
	}
	return text
}

// A scenario is a job, and the lines that it and its wrapper must print, joined with "; ".
type scenario struct {
	name, script, want string
	setup              string // shell commands that precede the wrapper
}

// running limits how many scenarios of all tests run concurrently. Each has about six processes
// that poll. Without a limit, they would starve each other and the tests of other packages.
var running = make(chan struct{}, 8)

// runScenarios runs each scenario under a wrapper that leads a new Unix session.
func runScenarios(t *testing.T, scenarios []scenario) {
	t.Parallel()
	// If the tests run with these signals ignored, their children would ignore them too.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP, syscall.SIGINT)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	var tests sync.WaitGroup // they mostly wait, so more can run than there are cores
	for _, s := range scenarios {
		running <- struct{}{}
		tests.Go(func() {
			defer func() { <-running }()
			t.Run(s.name, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				cmd := exec.CommandContext(ctx, "sh", "-c", s.setup+"\n"+`exec "$0" wrapper "$1"`, self, s.script)
				cmd.Dir = t.TempDir()
				cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
				cmd.WaitDelay = 30 * time.Second // until then, it waits for the output of survivors
				out, err := cmd.Output()
				if got := strings.ReplaceAll(strings.TrimSpace(string(out)), "\n", "; "); got != s.want {
					t.Errorf("got %q and error %v, want %q", got, err, s.want)
				}
			})
		})
	}
	tests.Wait()
}

func TestJobEndsBeforeItsLease(t *testing.T) {
	runScenarios(t, []scenario{
		{
			name:   "extension after SIGTERM",
			script: `trap 'left 1h' TERM; left 10m3s; idle`,
			want:   "code 137, lost",
		},
		{
			name:   "no start",
			setup:  "echo 19m >left",
			script: "echo ran",
			want:   "code 0, lost, the lease is about to expire",
		},
		{name: "more than a third left", setup: "echo 21m >left", script: "sleep 0.5; exit 3", want: "code 3"},
		{name: "a third left", script: `trap 'exit 7' TERM; left 19m; idle`, want: "code 7, lost"},
		{
			name:   "more than a sixth left",
			script: `trap 'echo TERM; : >got' TERM; left 11m; await got; sleep 0.2`,
			want:   "TERM; code 0, lost",
		},
		{name: "a sixth left", script: `trap '' TERM; idle & left 9m; wait`, want: "code 137, lost"},
		{name: "stopped guard", script: `left 20m2s; sleep 1.5; kill -STOP $PPID; idle`, want: "code 143, lost"},
		{name: "killed wrapper", script: `trap 'echo TERM; exit' TERM; kill -KILL $WRAPPER; idle`, want: "TERM"},
		{
			name:   "the wrapper's death extends nothing",
			setup:  "exec 3>&1 >/dev/null", // on a busy machine, the wrapper may live to print a result
			script: `trap 'kill -KILL $WRAPPER' TERM; left 10m1s; idle >&3`,
		},
		{name: "killed guard", script: `idle & supervised; kill -KILL $PPID; idle`, want: "code 137"},
	})
}

func TestJobWithoutALease(t *testing.T) {
	const long, short = "export GRACE=1h", "export GRACE=1s"
	runScenarios(t, []scenario{
		{name: "success", setup: short, script: `sleep 1.5; exit 3`, want: "code 3"},
		{
			name:   "cleanup",
			setup:  long,
			script: `trap 'sleep 0.3; echo TERM; exit 7' TERM; kill $WRAPPER; idle`,
			want:   "TERM; code 7, lost",
		},
		{
			name:   "descendants",
			setup:  long,
			script: `(trap 'echo child; exit' TERM; : >ready; idle) & await ready; kill $WRAPPER; idle`,
			want:   "child; code 143, terminated, lost",
		},
		{
			name:   "cleanup command",
			setup:  long,
			script: `trap '(sleep 0.3; echo done) & exit 7' TERM; kill $WRAPPER; idle`,
			want:   "done; code 7, lost",
		},
		{name: "end of the grace", setup: short, script: `trap '' TERM; idle & kill $WRAPPER; wait`, want: "code 137, lost"},
		{
			name:   "repeated SIGTERM extends nothing",
			setup:  short,
			script: `trap '' TERM; idle & while kill -0 $!; do kill $WRAPPER; sleep 0.1; done`,
			want:   "code 137, lost",
		},
		{
			name:   "other signal",
			setup:  short,
			script: `trap 'echo HUP; : >got' HUP; kill -HUP $WRAPPER; await got; sleep 1.5`,
			want:   "HUP; code 0",
		},
		{name: "lost locks", setup: long, script: `trap 'echo TERM' TERM; idle & : >lost; idle`, want: "code 137, lost"},
		{
			name:   "lost locks during the grace",
			setup:  long,
			script: `trap ': >lost' TERM; kill $WRAPPER; idle`,
			want:   "code 137, lost",
		},
		{name: "killed wrapper", setup: long, script: `trap 'echo TERM' TERM; idle & kill -KILL $WRAPPER; idle`},
		{name: "killed guard", setup: long, script: `idle & supervised; kill -KILL $PPID; idle`, want: "code 137"},
	})
}

func TestEachProcessGetsOneSIGTERM(t *testing.T) {
	// The worker reports each SIGTERM. The forwarder passes the signal on, but only after a pause in
	// which the worker would have handled a copy from the guard.
	const functions = `
		worker() { trap 'echo worker; : >got' TERM; : >ready; idle; }
		forwarder() {
			trap 'sleep 0.3; echo forwarding; kill $pid; await got; : >done' TERM
			worker & pid=$!
			await ready; eval "$1"; idle; wait
		}
	`
	const forwarded = "forwarding; worker"
	runScenarios(t, []scenario{
		{name: "expiring lease", script: functions + `forwarder 'left 19m'`, want: forwarded + "; code 0, lost"},
		{name: "signal to the wrapper", script: functions + `forwarder 'kill $WRAPPER'`, want: forwarded + "; code 0"},
		{name: "killed wrapper", script: functions + `forwarder 'kill -KILL $WRAPPER'`, want: forwarded},
		{
			name:   "forwarder under a shell",
			script: functions + `forwarder 'left 19m' & wait`,
			want:   forwarded + "; code 143, lost",
		},
		{
			name:   "leftover forwarder",
			script: functions + `forwarder ': >started' & await started`,
			want:   forwarded + "; code 0",
		},
		{
			name: "main process that exits",
			script: `(trap 'echo child; exit' TERM; : >ready; idle) & await ready
				trap 'sleep 0.3; echo main; exit 0' TERM; left 19m; idle`,
			want: "main; child; code 0, lost",
		},
		{
			// The trap makes SIGKILL due in 16 s, so the child gets SIGTERM after about 8 s.
			name: "main process that does not forward",
			script: `(trap 'echo child; : >done' TERM; : >ready; idle) & await ready
				trap 'echo main; left 10m16s' TERM; left 19m; idle; wait`,
			want: "main; child; code 0, lost",
		},
		{
			// The guard sends SIGCONT after the point at which it would repeat SIGTERM.
			name:   "signal, then loss",
			script: `trap 'echo main; left 19m' TERM; trap ': >done' CONT; kill $WRAPPER; idle`,
			want:   "main; code 0, lost",
		},
		{
			name: "loss, then signal",
			script: `trap 'echo main; : >got' TERM; trap ': >done' WINCH
				left 19m; await got; kill $WRAPPER; sleep 0.3; kill -WINCH $WRAPPER; idle`,
			want: "main; code 0, lost",
		},
	})
}

func TestSignalsToTheWrapperReachTheJob(t *testing.T) {
	runScenarios(t, []scenario{
		{name: "fatal", script: `kill -TERM $WRAPPER; idle`, want: "code 143, terminated"},
		{name: "caught", script: `trap 'exit 1' INT; kill -INT $WRAPPER; idle`, want: "code 1"},
		{name: "only to the job", script: `kill -TERM $$`, want: "code 143"},
		{
			name: "only some",
			script: `for s in CONT PIPE URG; do trap "echo $s" $s; kill -$s $WRAPPER; done
				for s in HUP QUIT USR1 WINCH; do trap "echo $s; : >$s" $s; kill -$s $WRAPPER; await $s; done`,
			want: "HUP; QUIT; USR1; WINCH; code 0",
		},
		{name: "nohup", setup: `trap '' HUP`, script: `kill -HUP $WRAPPER $$; echo alive`, want: "alive; code 0"},
	})
}

// On macOS, the wait status of such a job does not report Stopped. The job repeats SIGCONT, because
// on a busy machine the first one can precede SIGSTOP.
func TestPausedJobIsNotFinished(t *testing.T) {
	const script = `while sleep 0.5 && kill -CONT $$; do :; done & kill -STOP $$; exit 3`
	runScenarios(t, []scenario{{name: "resumed", script: script, want: "code 3"}})
}

func TestOnlyTheFirstTerminatingSignalInterruptsTheWait(t *testing.T) {
	defer signal.Reset()
	ctx, signals := CatchSignals(t.Context())
	for _, s := range []syscall.Signal{syscall.SIGWINCH, syscall.SIGUSR2, syscall.SIGUSR1} {
		signals.caught <- s
	}
	if got := signals.Interruption(); got != syscall.SIGUSR2 || ctx.Err() == nil {
		t.Errorf("got %v and the context's error %v, want an interruption by SIGUSR2", got, ctx.Err())
	}

	file := filepath.Join(t.TempDir(), "ran")
	job := Job{
		Args:     []string{"touch", file},
		Env:      os.Environ(),
		TTL:      time.Hour,
		Deadline: func() time.Duration { return Now() + time.Hour },
	}
	_, err := job.Run(ctx, signals)
	if _, statErr := os.Stat(file); !errors.Is(err, context.Canceled) || statErr == nil {
		t.Errorf("got error %v, want that the job does not start", err)
	}
}
