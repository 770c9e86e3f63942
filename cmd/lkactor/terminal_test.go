//go:build linux

package main

import (
	"fmt"
	"io"
	"os"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// openTerminal returns both ends of a new pseudoterminal.
func openTerminal(t *testing.T) (pty, tty *os.File) {
	t.Helper()
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Skipf("pseudoterminals are unavailable: %v", err)
	}
	pty = os.NewFile(uintptr(fd), "/dev/ptmx")
	number, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	check(t, err)
	check(t, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0))
	tty, err = os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	check(t, err)
	return pty, tty
}

// A job owns the terminal exactly while lkactor run is in the foreground.
func TestTerminal(t *testing.T) {
	sh, _ := newServer(t)
	const job = `lkactor run --lock a -- sh -c 'echo ready; `
	for _, c := range []struct{ name, script, keys, want string }{
		{"job reads", job + `read x; echo "got $x"'; read y; echo "shell $y"`, "one\ntwo\n", "got one.*shell two"},
		{"input is a pipe", `echo in | ` + job + `read x </dev/tty; echo "got $x"'`, "two\n", "got two"},
		{"Ctrl-C", job + `exec sleep 1000'; echo "code $?"`, "\x03", "code 130"},
		{"background", `mkfifo fifo; ` + job + `cat fifo' & read y; echo "shell $y" >fifo; wait`, "three\n", "shell three"},
		{"fg", job + `read x; echo "got $x"' & read; fg >/dev/null`, "\nfour\n", "got four"},
	} {
		t.Run(c.name, func(t *testing.T) {
			pty, tty := openTerminal(t)
			bash := sh.command("set -m +e\n" + c.script + "\necho finished")
			bash.Stdin, bash.Stdout, bash.Stderr = tty, tty, tty
			bash.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
			check(t, bash.Start())
			tty.Close()
			defer bash.Wait()
			defer pty.Close() // hangs up on anything that is still running
			var out syncBuffer
			go io.Copy(&out, pty)
			await(t, "ready", out.String)
			fmt.Fprint(pty, c.keys)
			await(t, "(?s)"+c.want+".*finished", out.String)
		})
	}
}
