//go:build linux

package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/prometheus/procfs"

	"github.com/leasekeeper/lkactor/bench/internal/harness"
	"github.com/leasekeeper/lkactor/bench/internal/report"
)

// This file compares what "lkactor run" and "etcdctl lock" cost a machine while their job sleeps.
// The figures leave out the job's command, and those for "run" include its guard. The jobs share
// the program's pages, so a single job needs more memory.

const (
	wrappedJobs = 16
	// wrappedSleep lets the first job outlast the start of the others and the measurement.
	wrappedSleep = idleWarmUp + idleWindow + 3*time.Second
)

// A footprint is what some processes have used since they started, and the memory that they use now.
type footprint struct {
	cpu     time.Duration
	wakeUps uint64
	pss     uint64 // in bytes
}

// wrapperMetrics turn the footprints at the start and the end of idleWindow into the table's rows.
var wrapperMetrics = []struct {
	name  string
	value func(before, after footprint) float64
}{
	{"Milliseconds of CPU per second", func(before, after footprint) float64 {
		return 1000 * (after.cpu - before.cpu).Seconds() / idleWindow.Seconds()
	}},
	{"Wake-ups per second, of all threads", func(before, after footprint) float64 {
		return float64(after.wakeUps-before.wakeUps) / idleWindow.Seconds()
	}},
	{"Proportional memory (PSS), MiB", func(_, after footprint) float64 { return float64(after.pss) / (1 << 20) }},
}

func wrapper(ctx context.Context, binaries pair[string]) (*report.Result, error) {
	version, err := exec.CommandContext(ctx, "etcdctl", "version").Output()
	if err != nil {
		return nil, fmt.Errorf("%w; install etcdctl, which Debian has in etcd-client", err)
	}
	version, _, _ = bytes.Cut(bytes.TrimPrefix(version, []byte("etcdctl version: ")), []byte("\n"))

	services, err := newServices(binaries, 1)
	if err != nil {
		return nil, err
	}
	for _, s := range services {
		defer s.Close()
		if _, err := s.start(ctx); err != nil {
			return nil, err
		}
	}
	endpoint := func(i int) string { return services[i].processes()[0].Endpoint }
	commands := pair[[]string]{
		{binaries[lkactor], "run", "--server", endpoint(lkactor), "--lock"},
		{"etcdctl", "--endpoints", endpoint(etcd), "lock", "--ttl", fmt.Sprint(harness.DefaultTTL.Seconds())},
	}

	n := cmp.Or(int(*rounds), 5)
	samples := make([]pair[[]float64], len(wrapperMetrics))
	for round := range n {
		for _, i := range turns(round) {
			before, after, err := measureWrappers(ctx, commands[i])
			if err != nil {
				return nil, fmt.Errorf("%s: %w", names[i], err)
			}
			log.Printf("%s: from %+v to %+v", names[i], before, after)
			for m, metric := range wrapperMetrics {
				samples[m][i] = append(samples[m][i], metric.value(before, after)/wrappedJobs)
			}
		}
	}

	r := &report.Result{
		Name:    "wrapper",
		Setup:   fmt.Sprintf("Medians of %d periods of %v with %d jobs, against etcdctl %s.", n, idleWindow, wrappedJobs, version),
		Columns: []string{"Per running job", "`lkactor run`", "`etcdctl lock`", "Ratio"},
	}
	for m, metric := range wrapperMetrics {
		ours := report.Percentile(samples[m][lkactor], 50)
		theirs := report.Percentile(samples[m][etcd], 50)
		r.Add(metric.name, ours, theirs, ours/theirs)
	}
	return r, nil
}

// measureWrappers runs sleeping jobs, and returns the footprint of all their wrappers at the start
// and the end of idleWindow. It appends each job's lock and program to command.
func measureWrappers(ctx context.Context, command []string) (before, after footprint, err error) {
	ctx, cancel := context.WithTimeout(ctx, harness.Timeout)
	defer cancel()
	script := fmt.Sprint("echo $$; exec sleep ", wrappedSleep.Seconds())
	var jobs []*exec.Cmd
	var pids []int
	for i := range wrappedJobs {
		job := harness.Command(ctx, command[0], command[1:]...)
		job.Args = append(job.Args, fmt.Sprint("job/", i), "--", "sh", "-c", script)
		job.Stderr = os.Stderr
		out, err := job.StdoutPipe()
		if err != nil {
			return before, after, err
		}
		if err := job.Start(); err != nil {
			return before, after, err
		}
		var sleeper int
		if _, err := fmt.Fscanln(out, &sleeper); err != nil {
			return before, after, fmt.Errorf("a job did not start: %w", err)
		}
		jobs = append(jobs, job)
		tree, err := processTree(job.Process.Pid)
		if err != nil {
			return before, after, err
		}
		pids = append(pids, slices.DeleteFunc(tree, func(pid int) bool { return pid == sleeper })...)
	}

	harness.Sleep(ctx, idleWarmUp)
	if before, err = readFootprint(pids); err != nil {
		return before, after, err
	}
	harness.Sleep(ctx, idleWindow)
	if after, err = readFootprint(pids); err != nil {
		return before, after, err
	}
	for _, job := range jobs {
		if err := job.Wait(); err != nil {
			return before, after, fmt.Errorf("a job failed: %w", err)
		}
	}
	return before, after, nil
}

// processTree returns root and its descendants.
func processTree(root int) ([]int, error) {
	processes, err := procfs.AllProcs()
	if err != nil {
		return nil, err
	}
	children := make(map[int][]int)
	for _, process := range processes {
		if stat, err := process.Stat(); err == nil { // an unrelated process may have exited
			children[stat.PPID] = append(children[stat.PPID], stat.PID)
		}
	}
	tree := []int{root}
	for i := 0; i < len(tree); i++ {
		tree = append(tree, children[tree[i]]...)
	}
	return tree, nil
}

// readFootprint adds up the given processes. It reads the scheduler's statistics of each thread,
// because a process's own CPU time has a resolution of only 10 ms.
func readFootprint(pids []int) (total footprint, err error) {
	for _, pid := range pids {
		process, err := procfs.NewProc(pid)
		if err != nil {
			return total, err
		}
		memory, err := process.ProcSMapsRollup()
		if err != nil {
			return total, err
		}
		total.pss += memory.Pss

		threads, err := procfs.AllThreads(pid)
		if err != nil {
			return total, err
		}
		for _, thread := range threads {
			stat, err := thread.Schedstat()
			if err != nil {
				return total, err
			}
			total.cpu += time.Duration(stat.RunningNanoseconds)
			total.wakeUps += stat.RunTimeslices // an idle machine preempts almost none
		}
	}
	return total, nil
}
