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
func longHistory(ctx context.Context, binary string, length time.Duration) (*report.Result, error) {
	r := &report.Result{
		Name: "history",
		Setup: fmt.Sprintf("%d jobs run or wait at any time, for %.0f hours. The pool has %d slots. "+
			"The times are the CPU seconds of `explain DIR` and `jobs DIR`.",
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
	at := fleetOrigin.Add(length * 2 / 3).Format(time.RFC3339)
	for _, question := range []struct {
		args []string
		want string // in the answer
	}{
		{[]string{"explain", "--at", at}, "held by"},
		{[]string{"explain", "--at", at, "--lock", lockName(slot)}, lockName(slot)},
		{[]string{"explain", "--lock", lockName(slot)}, "granted to"},
		{[]string{"explain", "--session", jobName(slot)}, "granted to"},
		{[]string{"explain", "--problems"}, problems},
		{[]string{"jobs"}, humanize.Comma(int64(started)) + " runs since"},
	} {
		cmd := exec.CommandContext(ctx, binary, append(question.args, dir)...)
		answer, err := cmd.CombinedOutput()
		if err != nil || !bytes.Contains(answer, []byte(question.want)) || bytes.Contains(answer, []byte("gap")) {
			return nil, fmt.Errorf("wrong answer to %v: %v\n%.2000s", question.args, err, answer)
		}
		cpu := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
		log.Printf("%s, %v: %v", load, question.args, cpu)
		row = append(row, cpu.Seconds())
	}
	return row, nil
}
