//go:build linux && integration

package e2e

import (
	"flag"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
)

var jobsPerFault = flag.Int("jobs", 3, "number of jobs per fault in TestDeadBeforeSuccessor")

// maxConcurrentFaults keeps the machine responsive enough for short TTLs.
const maxConcurrentFaults = 24

// A proxy forwards TCP connections. Once cut, it drops all data silently.
type proxy struct {
	address string
	cut     atomic.Bool
}

func newProxy(t *testing.T, target string) *proxy {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { l.Close() })
	p := &proxy{address: l.Addr().String()}
	relay := func(to, from net.Conn) {
		defer to.Close()
		buf := make([]byte, 1<<16)
		for {
			n, err := from.Read(buf)
			if p.cut.Load() {
				<-t.Context().Done()
				return
			}
			if err != nil {
				return
			}
			_, _ = to.Write(buf[:n])
		}
	}
	go func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", target)
			if err != nil {
				in.Close()
				continue
			}
			go relay(out, in)
			go relay(in, out)
		}
	}()
	return p
}

// The job ignores SIGTERM, and so does a child that the job has moved to another Unix session.
// Whatever happens to the wrapper and the guard, the job and its child must be dead before the next
// job starts.
func TestDeadBeforeSuccessor(t *testing.T) {
	const stubborn = `trap "" TERM
		setsid sh -c 'echo "child $$."; while :; do sleep 1; done' &
		echo "job $$, guard $PPID."; while :; do sleep 1; done`
	type victim struct {
		sh      *shell
		wrapper *process
		guard   int
		network *proxy
	}
	// pkill is like "pkill -9 -f", but considers only the guard and the wrapper.
	pkill := func(v victim, pattern string) {
		for _, s := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGKILL} { // so that neither can react
			for _, pid := range []int{v.wrapper.cmd.Process.Pid, v.guard} {
				args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
				if strings.Contains(string(args), pattern) {
					_ = syscall.Kill(pid, s)
				}
			}
		}
	}
	faults := map[string]func(victim){
		"pkill job":       func(v victim) { pkill(v, "job") },
		"pkill lkactor":   func(v victim) { pkill(v, "lkactor") },
		"network cut":     func(v victim) { v.network.cut.Store(true) },
		"wrapper killed":  func(v victim) { v.wrapper.signal(syscall.SIGKILL) },
		"wrapper stopped": func(v victim) { v.wrapper.signal(syscall.SIGSTOP) },
		"group killed": func(v victim) {
			_ = syscall.Kill(-v.wrapper.cmd.Process.Pid, syscall.SIGKILL)
		},
		"group stopped": func(v victim) {
			_ = syscall.Kill(-v.wrapper.cmd.Process.Pid, syscall.SIGSTOP)
		},
		"guard killed": func(v victim) { _ = syscall.Kill(v.guard, syscall.SIGKILL) },
		"guard stopped and network cut": func(v victim) {
			_ = syscall.Kill(v.guard, syscall.SIGSTOP)
			v.network.cut.Store(true)
		},
		"revoked": func(v victim) { v.sh.run("lkactor revoke $LOCK", 0, "Revoked") },
	}

	_, address := newShell(t).serve("--memory")
	test := func(t *testing.T, fault string) {
		v := victim{sh: newShell(t), network: newProxy(t, address)}
		v.sh.env = append(v.sh.env, "LKACTOR_SERVER="+address, "LOCK="+strings.ReplaceAll(t.Name(), "#", "-"))
		v.sh.write("job", stubborn)
		v.wrapper = v.sh.start("setsid lkactor run --server " + v.network.address + " --ttl 9s --lock $LOCK -- sh job")
		pids := v.wrapper.await(`job (\d+),`) + " " + v.wrapper.await(`child (\d+)\.`)
		v.guard, _ = strconv.Atoi(v.wrapper.await(`guard (\d+)\.`))
		await(t, "false", func() string { // until the guard has left the group
			group, _ := syscall.Getpgid(v.guard)
			return fmt.Sprint(group == v.wrapper.cmd.Process.Pid)
		})

		faults[fault](v)
		const listSurvivors = `sh -c 'for p; do kill -0 $p 2>/dev/null && echo $p lives; done; true' - `
		v.sh.run("lkactor run --lock $LOCK -- "+listSurvivors+pids, 0, "^$")
		v.wrapper.signal(syscall.SIGCONT)
		if code := v.wrapper.wait(); code != 79 && code != 137 {
			t.Errorf("the wrapper exited with %d: %s", code, &v.wrapper.out)
		}
	}

	var tests sync.WaitGroup
	running := make(chan struct{}, maxConcurrentFaults)
	for range *jobsPerFault {
		for fault := range faults {
			running <- struct{}{}
			tests.Go(func() {
				t.Run(fault, func(t *testing.T) { test(t, fault) })
				<-running
			})
		}
	}
	tests.Wait()
}

func TestRunRequiresOwnProc(t *testing.T) {
	sh, _ := newServer(t)
	if out, err := sh.command("unshare -rpf --mount-proc true").CombinedOutput(); err != nil {
		t.Fatalf("PID namespaces are unavailable: %s", out)
	}
	const run = "lkactor run --lock a -- printenv LKACTOR_TOKEN"
	sh.run("unshare -rpf "+run, 78, "/proc belongs to another PID namespace")
	sh.run("unshare -rm sh -c 'mount -t tmpfs none /proc && "+run+"'", 78, "mount a proc file system")
	sh.run("unshare -rpf --mount-proc "+run, 0, "^1\n$") // the first two did not acquire the lock
}
