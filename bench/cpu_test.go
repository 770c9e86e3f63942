//go:build unix

package bench_test

import (
	"syscall"
	"time"
)

func processCPU() time.Duration {
	var r syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &r) // it fails only for invalid arguments
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}
