//go:build unix

package guard

import (
	"errors"
	"os"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// This file starts a job's command as a shell would, including the exit codes 126 and 127.

// defaultPath is searched if PATH is not set.
const defaultPath = "/bin:/usr/bin"

var errNotFound = errors.New("command not found")

// spawn starts a command and returns its process ID.
func spawn(args []string, sys *syscall.SysProcAttr) (pid int, err error) {
	attr := &syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: sys}
	return execvp(args, func(file string, args []string) (int, error) {
		return syscall.ForkExec(file, args, attr)
	})
}

// Exec replaces this process by a command, which it looks up like that of a [Job]. It returns only
// if the command cannot be started.
func Exec(args, env []string) Result {
	_, err := execvp(args, func(file string, args []string) (int, error) {
		return 0, syscall.Exec(file, args, env)
	})
	return startFailure(err)
}

// execvp finds a command by the rules of execvp(3) and passes it to start. Unlike os/exec, it
// accepts relative directories in PATH and passes a script without a "#!" line to the shell.
func execvp(args []string, start func(file string, args []string) (int, error)) (pid int, err error) {
	try := func(file string) (int, error) {
		if err := unix.Access(file, unix.F_OK); err != nil { // cheaper than a fork
			return 0, err
		}
		pid, err := start(file, args)
		if errors.Is(err, syscall.ENOEXEC) {
			return start("/bin/sh", append([]string{"/bin/sh", file}, args[1:]...))
		}
		return pid, err
	}
	if args[0] == "" || strings.Contains(args[0], "/") {
		return try(args[0])
	}
	path, ok := os.LookupEnv("PATH")
	if !ok {
		path = defaultPath
	}
	failure := errNotFound
	for dir := range strings.SplitSeq(path, ":") {
		file := args[0]
		if dir != "" { // an empty entry is the working directory
			file = dir + "/" + file
		}
		switch pid, err := try(file); err {
		case syscall.ENOENT, syscall.ENOTDIR:
			continue
		case syscall.EACCES:
			if _, statErr := os.Stat(file); statErr == nil {
				failure = err // an unreadable directory alone still means "not found"
			}
		default:
			return pid, err
		}
	}
	return 0, failure
}

// startFailure returns the result for an error from execvp.
func startFailure(err error) Result {
	if errors.Is(err, errNotFound) || errors.Is(err, syscall.ENOENT) {
		return Result{Code: 127, StartError: err.Error()}
	}
	return Result{Code: 126, StartError: err.Error()}
}
