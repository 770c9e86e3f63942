//go:build linux

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/sequencer/history/historytest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file generates the history files that a fleet of jobs would leave over many hours. It
// applies commands with simulated timestamps to the state machine, so it needs no server and no
// waiting.

const (
	fleetSize = 1000
	// keepAliveSeconds is the interval of a job's keepalives with the default TTL.
	keepAliveSeconds = 5
	// never is a second that no history reaches.
	never = 1 << 30

	poolName = "warehouse"
	poolSize = 100
)

// A workload is what the jobs of a fleet do. Its value labels a row of the results.
type workload string

const (
	// Idle jobs hold a lock each, and never end.
	idleJobs workload = "idle"
	// Short jobs hold a lock each for 45 to 75 s. One in ten has a successor that waits for it.
	shortJobs workload = "of one minute"
	// Pooled jobs also last about a minute, but wait for one pool for nine tenths of it.
	pooledJobs workload = "of one minute, in a full pool"
)

var fleetOrigin = time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)

func teamName(slot int) string { return fmt.Sprint("team-", slot%10) }
func jobName(slot int) string  { return fmt.Sprintf("job-%04d", slot) }
func lockName(slot int) string { return teamName(slot) + "/exports/" + jobName(slot) }

// A simulatedFleet has one job in each of its slots, which it visits once per simulated second.
// Unless the jobs are idle, one in a thousand freezes and loses its lease.
type simulatedFleet struct {
	engine *historytest.Engine
	random *rand.Rand
	ids    *rand.ChaCha8
	load   workload

	now     time.Duration
	second  int
	started int
	slots   [fleetSize][]*simulatedJob
	waiting map[string]*simulatedJob // by ID: the jobs that have not been granted the pool yet
}

type simulatedJob struct {
	id          string
	end, follow int // the seconds in which it ends, and in which its successor starts
	frozen      bool
}

// generateHistory writes the history of a fleet to dir, and returns the number of its jobs.
func generateHistory(ctx context.Context, dir string, load workload, length time.Duration) (jobs int, err error) {
	f := &simulatedFleet{
		engine: historytest.NewEngine(),
		random: rand.New(rand.NewPCG(1, 2)),
		ids:    rand.NewChaCha8([32]byte{}),
		load:   load,

		waiting: make(map[string]*simulatedJob),
	}
	member := f.engine.NewMember(dir)
	member.FileBytes = durable.DefaultHistoryFileBytes
	member.Compress = true
	for ; f.second < int(length.Seconds()) && ctx.Err() == nil; f.second++ {
		f.now = time.Duration(f.second) * time.Second
		if f.now%time.Hour == 0 {
			tick := &pb.Command_Tick{WallTime: timestamppb.New(fleetOrigin.Add(f.now))}
			f.apply(&pb.Command{Time: int64(f.now), Kind: &pb.Command_Tick_{Tick: tick}})
		}
		if f.second == 0 { // real tokens are long
			f.engine.Apply(&pb.Command{Kind: &pb.Command_TokenFloor{TokenFloor: fleetOrigin.UnixMicro()}})
		}
		for slot := range fleetSize {
			f.now = time.Duration(f.second)*time.Second + time.Duration(slot)*time.Second/fleetSize
			f.visit(slot)
		}
	}
	if err := member.Stop(); err != nil {
		return 0, err
	}
	return f.started, ctx.Err()
}

func (f *simulatedFleet) visit(slot int) {
	var running []*simulatedJob
	needsJob := f.second == slot%60
	for _, job := range f.slots[slot] {
		needsJob = needsJob || f.second == job.follow
		switch {
		case f.second == job.end && !job.frozen:
			f.send(slot, &pb.Request{Op: &pb.Request_CloseSession{CloseSession: &pb.CloseSessionRequest{SessionId: job.id}}})
		case f.second < job.end && (f.second+slot)%keepAliveSeconds == 0:
			f.send(slot, &pb.Request{Op: &pb.Request_KeepAlive{KeepAlive: &pb.KeepAliveRequest{SessionId: job.id}}})
		}
		if f.second < max(job.end, job.follow) {
			running = append(running, job)
		}
	}
	if needsJob {
		running = append(running, f.start(slot))
	}
	f.slots[slot] = running
}

func (f *simulatedFleet) start(slot int) *simulatedJob {
	f.started++
	job := &simulatedJob{id: uuid.Must(uuid.NewRandomFromReader(f.ids)).String(), end: never}
	if f.load == shortJobs {
		job.end = f.second + 45 + f.random.IntN(31)
		job.frozen = f.random.IntN(1000) == 0
	}
	job.follow = job.end
	if f.random.IntN(10) == 0 {
		job.follow -= 1 + f.random.IntN(3)
	}

	open := &pb.OpenSessionRequest{Name: jobName(slot), Metadata: map[string]string{
		pb.MetadataHost: fmt.Sprintf("worker-%03d", f.random.IntN(200)),
		"pid":           strconv.Itoa(f.random.IntN(4_000_000)),
	}}
	cmd := f.command(slot, &pb.Request{Op: &pb.Request_OpenSession{OpenSession: open}})
	cmd.NewSessionId = job.id
	f.apply(cmd)
	acquire := &pb.AcquireRequest{SessionId: job.id, Seq: 1, Lock: lockName(slot)}
	if f.load == pooledJobs {
		acquire.Lock = poolName
		acquire.Mode = pb.Mode_MODE_SHARED
		acquire.Limit = poolSize
		f.waiting[job.id] = job
	}
	f.send(slot, &pb.Request{Op: &pb.Request_Acquire{Acquire: acquire}})
	return job
}

func (f *simulatedFleet) send(slot int, req *pb.Request) { f.apply(f.command(slot, req)) }

// apply applies a command, and starts the work of the jobs that it admits to the pool.
func (f *simulatedFleet) apply(cmd *pb.Command) {
	_, events := f.engine.Apply(cmd)
	for _, e := range events {
		job := f.waiting[e.Session.GetId()]
		if job == nil || e.Type != pb.EventType_EVENT_TYPE_GRANTED {
			continue
		}
		delete(f.waiting, job.id)
		job.end = f.second + 4 + f.random.IntN(5)
		job.follow = job.end
		job.frozen = f.random.IntN(1000) == 0
	}
}

// command stamps a request with a time whose last digits are random, so that it compresses no better
// than a real one.
func (f *simulatedFleet) command(slot int, req *pb.Request) *pb.Command {
	f.now += time.Duration(f.random.IntN(200_000))
	return &pb.Command{Time: int64(f.now), User: teamName(slot), Kind: &pb.Command_Request{Request: req}}
}
