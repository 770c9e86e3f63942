//go:build unix

package guard

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// maxUpdateInterval limits how long the guard of a long lease takes to learn of a revocation.
const maxUpdateInterval = 250 * time.Millisecond

// Command runs a command under a guard, with the environment. until gives the end of the lease by [Now]; it is asked again and again. ttl is that of the
// lease. Signals to this process go to the command. If ctx has ended, the command isn't started.
func Command(ctx context.Context, ttl time.Duration, until func() time.Duration, command, environment []string) (Ended, error) {
	self, err := os.Executable()
	if err != nil {
		return Ended{}, err
	}
	becomeReaper() // of what is left if the guard is killed
	deadlineR, deadlineW, err := os.Pipe()
	if err != nil {
		return Ended{}, err
	}
	resultR, resultW, err := os.Pipe()
	if err != nil {
		return Ended{}, err
	}
	guard := exec.Command(self, append([]string{"guard", ttl.String(), "--"}, command...)...)
	guard.Stdin, guard.Stdout, guard.Stderr, guard.Env = os.Stdin, os.Stdout, os.Stderr, environment
	guard.ExtraFiles = []*os.File{deadlineR, resultW}
	guard.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // signals reach it by this process alone, once
	signals := catch()
	defer signal.Stop(signals)
	if ctx.Err() != nil { // a signal has come before there was a command to send it to
		return Ended{}, ctx.Err()
	}
	if err := guard.Start(); err != nil {
		return Ended{}, err
	}
	_, _ = deadlineR.Close(), resultW.Close()
	ended := make(chan string, 1)
	go func() {
		text, _ := io.ReadAll(resultR)
		_ = guard.Wait()
		ended <- string(text)
	}()
	ticker := time.NewTicker(min(max(ttl/50, time.Millisecond), maxUpdateInterval))
	defer ticker.Stop()
	last := time.Duration(0)
	for {
		if end := until(); end != last {
			last = end
			_, _ = deadlineW.Write(binary.LittleEndian.AppendUint64(nil, uint64(end)))
		}
		if Now() >= last-ttl/3 {
			_ = guard.Process.Signal(syscall.SIGCONT) // somebody may have stopped the guard, which has to end the command now
		}
		select {
		case <-ticker.C:
		case s := <-signals:
			if s, ok := s.(syscall.Signal); ok && passedOn(s) {
				_ = guard.Process.Signal(s)
			}
		case text := <-ended:
			var e Ended
			if n, _ := fmt.Sscan(text, &e.Code, &e.Lost); n == 2 {
				_, e.Why, _ = strings.Cut(strings.TrimPrefix(text, fmt.Sprint(e.Code, " ")), " ")
				return e, nil
			}
			killAll() // the guard was killed
			return Ended{Code: 128 + int(syscall.SIGKILL), Lost: Now() >= last-ttl/3}, nil
		}
	}
}

// killAll ends whatever the guard has left.
func killAll() {
	for {
		left := descendants(os.Getpid())
		for _, pid := range left {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		for {
			if pid, err := unix.Wait4(-1, nil, unix.WNOHANG, nil); pid <= 0 || err != nil {
				break
			}
		}
		if len(left) == 0 {
			return
		}
		time.Sleep(time.Millisecond)
	}
}
