//go:build linux && integration

package network

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/leasekeeper/lkactor/actors/testutil/logtest"
)

// A host is a machine with its own network and mounts. Namespaces belong to threads, so a host is a
// thread that opens sockets and starts processes on request.
type host struct {
	t     *testing.T
	ip    netip.Addr
	role  role
	tun   *os.File // the other end of the host's only link
	calls chan func()
}

type role int

const (
	jobRole role = iota
	memberRole
	supportRole // name servers and the operator, which are near to all other hosts
)

// newHost skips the test if it cannot create namespaces.
func newHost(t *testing.T, ip netip.Addr, role role) *host {
	h := &host{t: t, ip: ip, role: role, calls: make(chan func())}
	go func() {
		runtime.LockOSThread() // never unlocked, so that no other goroutine gets these namespaces
		for call := range h.calls {
			call()
		}
	}()
	t.Cleanup(func() { close(h.calls) })

	if err := h.do(func() error { return unix.Unshare(unix.CLONE_NEWNET | unix.CLONE_NEWNS) }); err != nil {
		t.Skipf("network namespaces are unavailable; they need root: %v", err)
	}
	h.mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE) // keeps later mounts from reaching the real machine
	check(t, h.do(h.openTUN))
	t.Cleanup(func() { h.tun.Close() })
	h.run("ip -batch -", fmt.Sprintf("link set lo up\naddress add %s/24 dev eth0\nlink set eth0 up\n", ip))
	return h
}

// do calls f in the host's namespaces.
func (h *host) do(f func() error) error {
	result := make(chan error)
	h.calls <- func() { result <- f() }
	return <-result
}

func (h *host) openTUN() error {
	request, err := unix.NewIfreq("eth0")
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open /dev/net/tun: %w", err)
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return errors.Join(err, unix.Close(fd))
	}
	h.tun = os.NewFile(uintptr(fd), "tun")
	return nil
}

func (h *host) mount(source, target, fileSystem string, flags uintptr) {
	h.t.Helper()
	if err := h.do(func() error { return unix.Mount(source, target, fileSystem, flags, "") }); err != nil {
		h.t.Fatalf("mount %s: %v", target, err)
	}
}

// replaceFile changes the content of a file for this host only.
func (h *host) replaceFile(path, content string) {
	h.t.Helper()
	source := filepath.Join(h.t.TempDir(), filepath.Base(path))
	check(h.t, os.WriteFile(source, []byte(content), 0o644))
	h.mount(source, path, "", unix.MS_BIND)
}

// run runs a shell command that must succeed.
func (h *host) run(command, input string) {
	h.t.Helper()
	cmd := exec.Command("sh", "-c", command)
	cmd.Stdin = strings.NewReader(input)
	if p := h.start(cmd); p.wait() != nil {
		h.t.Fatalf("%s: %v\n%s", command, p.err, &p.output)
	}
}

// A process runs on a host, at most until the end of the test.
type process struct {
	cmd    *exec.Cmd
	output logtest.Buffer
	done   chan struct{}
	err    error // set before done is closed
}

// start gives cmd nothing of the test's environment but PATH, so that no proxy applies.
func (h *host) start(cmd *exec.Cmd) *process {
	h.t.Helper()
	p := &process{cmd: cmd, done: make(chan struct{})}
	cmd.Env = append(cmd.Env, "PATH="+os.Getenv("PATH"))
	cmd.Stdout = &p.output
	cmd.Stderr = &p.output
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	check(h.t, h.do(cmd.Start))
	go func() {
		p.err = cmd.Wait()
		close(p.done)
	}()
	h.t.Cleanup(func() {
		cmd.Process.Kill()
		p.wait()
	})
	return p
}

func (p *process) wait() error {
	<-p.done
	return p.err
}

func (p *process) exited() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}
