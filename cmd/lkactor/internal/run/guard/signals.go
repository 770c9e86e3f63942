//go:build unix

package guard

import (
	"context"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"
)

// maxPendingSignals limits the signals that are waiting to be forwarded. Further ones are dropped.
const maxPendingSignals = 64

// stopSignals are the signals that ask a process to stop.
var stopSignals = []syscall.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM}

// Signals queues the signals that the wrapper receives, so that it can forward them to the job.
// Before the job starts, a terminating signal instead cancels the context from [CatchSignals], so
// that the wrapper stops waiting for its locks.
type Signals struct {
	caught        chan os.Signal
	stopCanceling func() // idempotent; after it returns, the fatal field no longer changes
	fatal         syscall.Signal
}

// CatchSignals starts catching the signals that are meant for the job. The returned context is
// canceled when parent is done, or when a terminating signal arrives before the job starts.
func CatchSignals(parent context.Context) (context.Context, *Signals) {
	ctx, cancel := context.WithCancel(parent)
	stop := make(chan struct{})
	stopped := make(chan struct{})
	s := &Signals{caught: catchForwarded()}
	handle := func(sig os.Signal) {
		if s.fatal == 0 && !isInformational(sig) {
			s.fatal = sig.(syscall.Signal)
			cancel()
		}
	}
	s.stopCanceling = sync.OnceFunc(func() {
		close(stop)
		<-stopped
		for len(s.caught) > 0 {
			handle(<-s.caught)
		}
	})

	go func() {
		defer close(stopped)
		for {
			select {
			case sig := <-s.caught:
				handle(sig)
			case <-stop:
				return
			}
		}
	}()
	discard(syscall.SIGPIPE) // a closed stderr must not kill the wrapper while it holds a lock
	return ctx, s
}

// Interruption returns the signal that canceled the context, or zero. After this call, signals no
// longer cancel the context.
func (s *Signals) Interruption() syscall.Signal {
	s.stopCanceling()
	return s.fatal
}

// Restore lets SIGHUP, SIGINT and SIGTERM terminate the process again. The caller must have
// released its locks.
func (*Signals) Restore() { signal.Reset(syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM) }

// catchForwarded catches the signals that are meant for the job. It skips those that are already
// ignored, as SIGHUP is under nohup, so that the job ignores them too.
func catchForwarded() chan os.Signal {
	caught := make(chan os.Signal, maxPendingSignals)
	for s := syscall.Signal(1); s <= maxSignal; s++ {
		if isForwarded(s) && !signal.Ignored(s) {
			signal.Notify(caught, s)
		}
	}
	return caught
}

// isForwarded reports whether s is meant for the job.
func isForwarded(s syscall.Signal) bool {
	switch s {
	case syscall.SIGKILL, syscall.SIGSTOP: // cannot be caught
		return false
	case syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU, syscall.SIGCONT: // job control
		return false
	case syscall.SIGCHLD, syscall.SIGPIPE, syscall.SIGURG, syscall.SIGPROF: // caused by this process
		return false
	case 32, 33, 34: // reserved by C libraries
		return false
	}
	return true
}

// discard catches signals and drops them. It avoids signal.Ignore, because child processes would
// then ignore the signals too.
func discard(signals ...os.Signal) {
	for _, s := range signals {
		if !signal.Ignored(s) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
}

// Raise kills this process with signal s, so that a calling shell aborts its script.
//
// Raise returns if that is impossible: Go supports it only for SIGHUP, SIGINT and SIGTERM, and PID
// 1 is immune to them. The caller should then exit with status 128+s.
func Raise(s syscall.Signal) {
	supported := s == syscall.SIGHUP || s == syscall.SIGINT || s == syscall.SIGTERM
	if supported && os.Getpid() != 1 {
		signal.Reset(s)
		_ = syscall.Kill(os.Getpid(), s)
		time.Sleep(5 * time.Second) // another thread may be handling the signal
	}
}
