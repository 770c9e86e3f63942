//go:build linux

package main

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/leasekeeper/lkactor/bench/internal/report"
)

// longHistory generates the history files of a simulated fleet for each workload. It measures their
// size, and the time that "lkactor explain" and "lkactor jobs" take to search them.
//
// One in ten of the short jobs waits for its predecessor, and one in a thousand loses its lease.
// --lock, --session and --problems cover the whole day. --problems takes longer for each job if
// waits often span two files, as in a queue of several thousand. The times are for a directory.
// Through the service, a search takes at least twice its CPU time.
func longHistory(ctx context.Context, binary string, length time.Duration) (*report.Result, error) {
	r := &report.Result{
		Name: "history",
		Setup: fmt.Sprintf("%d jobs run or wait at any time, for %.0f hours. The pool has %d slots. "+
			"The times are the CPU seconds of `explain DIR` and `jobs DIR`; "+
			"those of `--lock` and `jobs` are medians of three runs.",
			fleetSize, length.Hours(), poolSize),
		Columns: []string{
			"Jobs", "Started", "MB", "`--at`", "`--at --lock`", "`--lock`", "`--session`", "`--problems`", "`jobs`",
		},
	}
	for _, load := range []workload{idleJobs, shortJobs, pooledJobs} {
		row, err := measureHistory(ctx, binary, load, length)
		if err != nil {
			return nil, err
		}
		r.Add(row...)
	}
	return r, nil
}

func measureHistory(ctx context.Context, binary string, load workload, length time.Duration) (row []any, err error) {
	dir, err := os.MkdirTemp("", "history")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	started, err := generateHistory(ctx, dir, load, length)
	if err != nil {
		return nil, err
	}
	problems := "next holder:"
	if load == idleJobs {
		problems = "when the history broke off" // the fleet never stops
	}
	row = []any{string(load), started, diskMiB(dir) * (1 << 20) / 1e6}

	const slot = 42
	lock := lockName(slot)
	// The events of a job in the pool include those of all the others, so those answers are left out.
	oneJobRuns := 1
	if load == pooledJobs {
		lock, oneJobRuns = poolName, 0
	}
	at := fleetOrigin.Add(length * 2 / 3).Format(time.RFC3339)
	questions := []question{
		{[]string{"explain", "--at", at}, "held by", 1},
		{[]string{"explain", "--at", at, "--lock", lock}, lock, 1},
		{[]string{"explain", "--lock", lock}, "granted to", 3 * oneJobRuns},
		{[]string{"explain", "--session", jobName(slot)}, "granted to", oneJobRuns},
		{[]string{"explain", "--problems"}, problems, 1},
		{[]string{"jobs"}, humanize.Comma(int64(started)) + " runs since", 3},
	}
	for _, q := range questions {
		var seconds []float64
		for range q.runs {
			cpu, err := q.ask(ctx, binary, dir)
			if err != nil {
				return nil, err
			}
			log.Printf("%s, %v: %v", load, q.args, cpu)
			seconds = append(seconds, cpu.Seconds())
		}
		if len(seconds) == 0 {
			row = append(row, "")
		} else {
			row = append(row, report.Percentile(seconds, 50))
		}
	}
	return row, nil
}

// A question is a command that searches a history.
type question struct {
	args []string
	want string // in the answer
	runs int
}

// ask runs the command on dir, and returns its CPU time.
func (q question) ask(ctx context.Context, binary, dir string) (time.Duration, error) {
	cmd := exec.CommandContext(ctx, binary, append(q.args, dir)...)
	answer, err := cmd.CombinedOutput()
	if err != nil || !bytes.Contains(answer, []byte(q.want)) || bytes.Contains(answer, []byte("gap")) {
		return 0, fmt.Errorf("wrong answer to %v: %v\n%.2000s", q.args, err, answer)
	}
	return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), nil
}
