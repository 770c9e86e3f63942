//go:build integration

package sqlstores

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/testutil/sqltest"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

// This file takes two real replicas of a service through faults.

// runService serves nights in order, and ad-hoc runs side by side. Each night has three rows, and the
// last counts the rows of all nights so far. The leader writes its process ID to the file "leader". The
// first task that finds the file "freeze" stops its process.
func runService(h *harness, dir string) error {
	drain, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	l, quiet := sqlfence.NewLedger(h.db, h.dialect), slog.New(slog.DiscardHandler)
	insert := func(kind, name string) graph.Task {
		return graph.Task{Work: graph.Commit(l, h.table+"/"+name, func(ctx context.Context, a graph.Attempt, tx *sql.Tx) error {
			const statement = "INSERT INTO %s_rows SELECT '%s', '%s', '%s', count(*) FROM %[1]s_rows WHERE kind = 'night'"
			_, err := tx.ExecContext(ctx, fmt.Sprintf(statement, h.table, kind, a.ID, name))
			time.Sleep(50 * time.Millisecond)
			return err
		})}
	}
	list := func(context.Context, graph.Attempt) ([]string, error) {
		if os.Remove(filepath.Join(dir, "freeze")) == nil {
			_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
		}
		return []string{"a", "b"}, nil
	}
	load := graph.Task{Name: "load", Work: graph.Expand(l, h.table+"/list", list, func(name string) graph.Task { return insert("night", name) })}
	sum, job := insert("night", "sum"), insert("job", "job")
	sum.Name, sum.After, job.Name = "sum", []string{"load"}, "job"

	log, err := os.Create(filepath.Join(dir, fmt.Sprint(os.Getpid(), ".log")))
	if err != nil {
		return err
	}
	defer log.Close()
	config := actors.Config{Logger: slog.New(slog.NewTextHandler(log, nil))}
	err = actors.Lead(drain, systemtest.New(h), config, h.election(replicaTTL), func(serving context.Context, c *client.Client) error {
		if err := os.WriteFile(filepath.Join(dir, "leader"), fmt.Append(nil, os.Getpid()), 0o600); err != nil {
			return err
		}
		ended := make(chan error)
		serve := func(name string, overlap int, tasks ...graph.Task) {
			ended <- graph.RunsOf(l, h.table+name).Serve(context.WithoutCancel(serving), c, graph.Service{
				Build:   func(context.Context, string) (graph.Graph, error) { return graph.Graph{Tasks: tasks}, nil },
				Overlap: overlap, Backoff: 100 * time.Millisecond, WaitContext: serving, Logger: quiet,
			})
		}
		go serve("-nights", 0, load, sum)
		go serve("-jobs", 4, job)
		return errors.Join(<-ended, <-ended)
	})
	if drain.Err() != nil {
		return nil
	}
	return err
}

// A deployment is the replicas of runService, and a user who submits runs between the faults.
type deployment struct {
	*harness
	dir          string
	replicas     map[int]*exec.Cmd // by process ID
	nights, jobs *graph.Runs
	days, adHoc  int // how many were submitted
}

func (h *harness) deploy(days int) *deployment {
	h.deleteHugeTokens()
	h.exec("CREATE TABLE " + h.table + "_rows (kind varchar(9), id varchar(9), task varchar(9), earlier int)")
	l := h.ledger()
	d := &deployment{
		harness: h, dir: h.TempDir(), replicas: map[int]*exec.Cmd{}, days: days,
		nights: graph.RunsOf(l, h.table+"-nights"), jobs: graph.RunsOf(l, h.table+"-jobs"),
	}
	for day := range days {
		h.check(d.nights.Backfill(h.ctx, fmt.Sprint(day)))
	}
	d.start()
	d.start()
	return d
}

func (d *deployment) start() {
	cmd := d.child("service")
	cmd.Args = append(cmd.Args, d.dir)
	d.check(cmd.Start())
	d.replicas[cmd.Process.Pid] = cmd
}

func (d *deployment) stop(cmd *exec.Cmd, signal syscall.Signal) {
	d.check(cmd.Process.Signal(signal))
	if err := cmd.Wait(); signal == syscall.SIGTERM && cmd.ProcessState.ExitCode() > 0 {
		d.Errorf("a drained replica has ended with %v", err)
	}
	delete(d.replicas, cmd.Process.Pid)
}

func (d *deployment) leader() (cmd *exec.Cmd) {
	d.await("a leader", func() bool {
		text, _ := os.ReadFile(filepath.Join(d.dir, "leader"))
		pid, _ := strconv.Atoi(string(text))
		cmd = d.replicas[pid]
		return cmd != nil
	})
	return cmd
}

// awaitCandidates waits until each replica has taken part in the election.
func (d *deployment) awaitCandidates() {
	for pid := range d.replicas {
		d.await("a candidate", func() bool {
			log, _ := os.ReadFile(filepath.Join(d.dir, fmt.Sprint(pid, ".log")))
			return bytes.Contains(log, []byte("msg=leading ")) || bytes.Contains(log, []byte(`msg="standing by"`))
		})
	}
}

// submit adds ad-hoc runs, and returns once the service is in the middle of its work.
func (d *deployment) submit(jobs int) {
	count := "SELECT count(*) FROM " + d.table + "_rows"
	before := d.query(count)
	for range jobs {
		d.check(d.jobs.Submit(d.ctx, fmt.Sprint(d.adHoc)))
		d.adHoc++
	}
	d.await("progress", func() bool { return d.query(count) != before })
}

func (d *deployment) kill() {
	d.stop(d.leader(), syscall.SIGKILL)
	d.start()
}

func (d *deployment) freeze() {
	frozen := d.leader()
	d.check(os.WriteFile(filepath.Join(d.dir, "freeze"), nil, 0o600))
	d.check(d.nights.Backfill(d.ctx, fmt.Sprint(d.days))) // in case all others are done
	d.days++
	// A frozen transaction holds up the next leader, until the process goes on.
	d.await("the next leader", func() bool { return d.leader() != frozen })
	time.Sleep(300 * time.Millisecond)
	d.check(frozen.Process.Signal(syscall.SIGCONT))
}

func (d *deployment) update() {
	for _, old := range maps.Clone(d.replicas) {
		d.start()
		d.stop(old, syscall.SIGTERM)
	}
}

func (d *deployment) wantAllOnce() {
	d.await("the end of all runs", func() bool {
		nights, _ := d.nights.List(d.ctx, graph.Query{State: graph.RunDone, Limit: 1000})
		jobs, _ := d.jobs.List(d.ctx, graph.Query{State: graph.RunDone, Limit: 1000})
		return len(nights) == d.days && len(jobs) == d.adHoc
	})
	for _, cmd := range d.replicas {
		d.stop(cmd, syscall.SIGTERM)
	}
	rows := d.table + "_rows"
	all, distinct := d.query("SELECT count(*) FROM "+rows), d.query("SELECT count(*) FROM (SELECT DISTINCT kind, id, task FROM "+rows+") r")
	if want := fmt.Sprint(3*d.days + d.adHoc); all != want || distinct != want {
		d.Errorf("got %s rows, of which %s are distinct, want %s", all, distinct, want)
	}
	for day := range d.days {
		if got := d.query(fmt.Sprintf("SELECT earlier FROM %s WHERE task = 'sum' AND id = '%d'", rows, day)); got != fmt.Sprint(3*day+2) {
			d.Errorf("night %d was summed after %s rows", day, got)
		}
	}
}

func TestServiceForgetsNothingOnPostgreSQL(t *testing.T) {
	t.Parallel()
	h, server := withOwnServer(t, postgres, sqltest.Postgres)
	h.db.SetMaxIdleConns(0) // the test's own connections need not outlast the outage
	d := h.deploy(30)
	outage := func() {
		server.Halt(syscall.SIGINT)
		time.Sleep(replicaTTL)
		h.check(server.Resume())
	}
	for _, fault := range []func(){d.kill, d.update, d.freeze, outage, d.kill, d.kill, d.update, d.kill} {
		d.submit(25)
		fault()
	}
	d.wantAllOnce()
}

func TestServiceForgetsNothingElsewhere(t *testing.T) {
	t.Parallel()
	forEach(t, []backend{mariadb, mysql, sqlite}, func(h *harness) {
		d := h.deploy(8)
		for _, fault := range []func(){d.kill, d.update} {
			d.submit(10)
			fault()
		}
		d.wantAllOnce()
	})
}
