//go:build linux

package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/leasekeeper/lkactor/bench/internal/report"
)

// A logShape writes a plain log with one operation per line. percent scales its size.
type logShape struct {
	name  string
	write func(w io.Writer, percent int)
}

var logShapes = []logShape{
	{"5 million operations", func(w io.Writer, percent int) { writeJobs(w, 12_500*percent, 5000, 1000) }},
	{"15 million operations", func(w io.Writer, percent int) { writeJobs(w, 37_500*percent, 5000, 1000) }},
	{"a million clients", func(w io.Writer, percent int) { writeJobs(w, 10_000*percent, 10_000*percent, 1000) }},
	{"a million locks", func(w io.Writer, percent int) { writeJobs(w, 10_000*percent, 5000, 10_000*percent) }},
	{"a million expiries", func(w io.Writer, percent int) { writeExpiries(w, 10_000*percent) }},
	{"1,000 deadlocks", func(w io.Writer, percent int) { writeDeadlocks(w, 10*percent, 100*percent) }},
}

// writeJobs writes jobs that acquire, renew, write and release. Each client goes through all locks.
func writeJobs(w io.Writer, jobs, clients, locks int) {
	for job := range jobs {
		client := (job + job/clients) % clients
		lock := job % locks
		fmt.Fprintf(w, `["acquire",%d,"c%d","L%d",60]`+"\n", job, client, lock)
		fmt.Fprintf(w, `["renew",%d,"c%d","L%d",60]`+"\n", job, client, lock)
		fmt.Fprintf(w, `["write",%d,"L%d","key","v%d",%d]`+"\n", job, lock, job, 1+job/locks)
		fmt.Fprintf(w, `["release",%d,"c%d","L%d"]`+"\n", job, client, lock)
	}
}

// writeExpiries writes jobs that never release their locks.
func writeExpiries(w io.Writer, jobs int) {
	for job := range jobs {
		fmt.Fprintf(w, `["acquire",%d,"c%d","L%d",60]`+"\n", job, (job+job/5000)%5000, job%1000)
	}
}

// writeDeadlocks writes cycles that each pass through one long queue.
func writeDeadlocks(w io.Writer, deadlocks, waiters int) {
	fmt.Fprintln(w, `["acquire",0,"holder","busy",60]`)
	for i := range waiters {
		fmt.Fprintf(w, `["acquire",0,"w%d","busy",60]`+"\n", i)
	}
	for i := range deadlocks {
		fmt.Fprintf(w, `["acquire",1,"victim%d","L%d",60]`+"\n", i, i)
		fmt.Fprintf(w, `["acquire",1,"victim%d","busy",60]`+"\n", i)
		fmt.Fprintf(w, `["acquire",1,"holder","L%d",60]`+"\n", i)
	}
}

// readLogs compares the CPU time of "explain --problems" and "check" with that of "replay".
// The first two logs have 5,000 clients and 1,000 locks, and the last has its deadlocks behind a
// queue of 10,000.
func readLogs(ctx context.Context, binary string, percent int) (*report.Result, error) {
	r := &report.Result{
		Name:  "logs",
		Setup: fmt.Sprintf("Whole processes, one run at %d %% of each size. Times are CPU seconds.", percent),
		Columns: []string{
			"Log", "replay s", "replay MB", "explain s", "Ratio", "explain MB", "check s", "Ratio", "check MB",
		},
	}
	log := filepath.Join(os.TempDir(), "log.ndjson")
	results := filepath.Join(os.TempDir(), "results.ndjson")
	for _, shape := range logShapes {
		if err := shape.save(log, percent); err != nil {
			return nil, err
		}
		replay, replayErr := runToFile(exec.CommandContext(ctx, binary, "replay", log), results)
		explain, explainErr := runToFile(exec.CommandContext(ctx, binary, "explain", "--problems", log), os.DevNull)
		check, checkErr := runToFile(exec.CommandContext(ctx, binary, "check", log, "--expect", results), os.DevNull)
		if exit, ok := errors.AsType[*exec.ExitError](checkErr); ok && exit.ExitCode() == 2 {
			checkErr = nil // a log without contention is inconclusive
		}
		if err := errors.Join(replayErr, explainErr, checkErr); err != nil {
			return nil, fmt.Errorf("%s: %w", shape.name, err)
		}
		r.Add(shape.name, replay.seconds, replay.megabytes,
			explain.seconds, explain.seconds/replay.seconds, explain.megabytes,
			check.seconds, check.seconds/replay.seconds, check.megabytes)
	}
	return r, nil
}

// save writes the log without holding it in memory, because a child inherits its parent's peak.
func (s logShape) save(path string, percent int) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	w := bufio.NewWriter(f)
	s.write(w, percent)
	return errors.Join(w.Flush(), f.Close())
}

// A cost is the CPU time and the peak memory of a process.
type cost struct{ seconds, megabytes float64 }

func runToFile(cmd *exec.Cmd, path string) (cost, error) {
	out, err := os.Create(path)
	if err != nil {
		return cost{}, err
	}
	defer out.Close()
	cmd.Stdout = out
	cmd.Stderr = os.Stderr
	err = cmd.Run()
	state := cmd.ProcessState
	if state == nil {
		return cost{}, err
	}
	peakKiB := state.SysUsage().(*syscall.Rusage).Maxrss
	return cost{(state.UserTime() + state.SystemTime()).Seconds(), float64(peakKiB) * 1024 / 1e6}, err
}
