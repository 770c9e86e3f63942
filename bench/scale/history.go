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

// longHistory generates the history files of two simulated fleets, one of idle jobs and one of
// short jobs. It measures their size, and the time that "lkactor explain" and "lkactor jobs" take
// to search them.
func longHistory(ctx context.Context, binary string, length time.Duration) (*report.Result, error) {
	r := &report.Result{
		Name: "history",
		Setup: fmt.Sprintf("%d jobs run at any time, for %.0f hours. The times are the CPU seconds of `explain DIR` "+
			"and `jobs DIR`.",
			fleetSize, length.Hours()),
		Columns: []string{
			"Jobs", "Started", "MB", "`--at`", "`--at --lock`", "`--lock`", "`--session`", "`--problems`", "`jobs`",
		},
	}
	for _, short := range []bool{false, true} {
		row, err := measureHistory(ctx, binary, short, length)
		if err != nil {
			return nil, err
		}
		r.Add(row...)
	}
	return r, nil
}

func measureHistory(ctx context.Context, binary string, short bool, length time.Duration) (row []any, err error) {
	dir, err := os.MkdirTemp("", "history")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	started, err := generateHistory(ctx, dir, short, length)
	if err != nil {
		return nil, err
	}
	label, problems := "idle", "when the history broke off" // the fleet never stops
	if short {
		label, problems = "of one minute", "next holder:"
	}
	row = []any{label, started, diskMiB(dir) * (1 << 20) / 1e6}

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
		log.Printf("%s, %v: %v", label, question.args, cpu)
		row = append(row, cpu.Seconds())
	}
	return row, nil
}
