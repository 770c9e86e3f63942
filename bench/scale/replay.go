//go:build linux

package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/leasekeeper/lkactor/bench/internal/report"
)

// A replayLog has jobs that each acquire a lock, renew it, write and release it.
type replayLog struct {
	jobs int
	held int // the locks that are in use at once
}

var replayLogs = []replayLog{{250_000, 500}, {20_000, 500}, {20_000, 5000}, {20_000, 20_000}}

func (l replayLog) text() (text []byte) {
	for now := range l.jobs + l.held {
		if job := now - l.held; job >= 0 {
			lock := job % l.held
			text = fmt.Appendf(text, `["renew",%d,"job%d","L%d",60]`+"\n", now, job, lock)
			text = fmt.Appendf(text, `["write",%d,"L%d","key","v%d",%d]`+"\n", now, lock, job, 1+job/l.held)
			text = fmt.Appendf(text, `["release",%d,"job%d","L%d"]`+"\n", now, job, lock)
		}
		if now < l.jobs {
			text = fmt.Appendf(text, `["acquire",%d,"job%d","L%d",%d]`+"\n", now, now, now%l.held, 2*l.held)
		}
	}
	return text
}

// replaySpeed times "lkactor replay" on actors and inline, that is, with function calls instead of
// messages. The two alternate, and their ratio is the cost of the actors.
// The table has the median of the rounds' ratios. It grows with the number of locks in use, because
// each lock needs an actor and a goroutine.
func replaySpeed(ctx context.Context, binary string, rounds int) (*report.Result, error) {
	r := &report.Result{
		Name:    "replay",
		Setup:   fmt.Sprintf("Whole processes, medians of %d rounds.", rounds),
		Columns: []string{"Operations", "Locks in use", "Actors ms", "Inline ms", "Ratio"},
	}
	file := filepath.Join(os.TempDir(), "replay.ndjson")
	for _, l := range replayLogs {
		text := l.text()
		if err := os.WriteFile(file, text, 0o600); err != nil {
			return nil, err
		}
		var actors, inline, ratios []float64
		for range rounds {
			withActors, err := l.measure(exec.CommandContext(ctx, binary, "replay", file))
			if err != nil {
				return nil, err
			}
			without, err := l.measure(exec.CommandContext(ctx, binary, "replay", "--inline", file))
			if err != nil {
				return nil, err
			}
			actors = append(actors, withActors)
			inline = append(inline, without)
			ratios = append(ratios, withActors/without)
		}
		r.Add(bytes.Count(text, []byte("\n")), l.held,
			report.Percentile(actors, 50), report.Percentile(inline, 50), report.Percentile(ratios, 50))
	}
	return r, nil
}

// measure returns the milliseconds that cmd takes to replay the log. It fails unless every job ends.
func (l replayLog) measure(cmd *exec.Cmd) (float64, error) {
	start := time.Now()
	results, err := cmd.Output()
	elapsed := report.MillisSince(start)
	if err != nil {
		return 0, fmt.Errorf("%v: %w", cmd, err)
	}
	if released := bytes.Count(results, []byte(`"released"`)); released != l.jobs {
		return 0, fmt.Errorf("%v: %d of %d jobs released their lock", cmd, released, l.jobs)
	}
	return elapsed, nil
}
