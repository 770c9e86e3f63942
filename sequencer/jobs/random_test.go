package jobs_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/jobs"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func oneOf[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

// step does one random thing. The jobs share names and locks.
func (n *night) step(random *rand.Rand) {
	request := func(id string) {
		req := &pb.AcquireRequest{Lock: oneOf(random, "red/a", "red/b", "red/c", "blue/a"), NoWait: random.IntN(6) == 0}
		req.Mode = oneOf(random, pb.Mode_MODE_EXCLUSIVE, pb.Mode_MODE_SHARED)
		if req.Mode == pb.Mode_MODE_EXCLUSIVE {
			req.Once = oneOf(random, "", "", "mon", "tue")
		}
		n.seq++
		req.SessionId = id
		req.Seq = n.seq
		n.send(&pb.Request{Op: &pb.Request_Acquire{Acquire: req}}) // a rejection is part of the night
	}
	alive := slices.DeleteFunc(slices.Clone(n.alive), func(id string) bool { return id == "" })
	if len(alive) == 0 || len(alive) < 4 && random.IntN(3) == 0 {
		graph := []string{pb.MetadataGraphName, "dw", pb.MetadataGraphID, "mon"}
		switch name := oneOf(random, "sh", "sh", "sh", "load", "load", "export", "dw/mon", "dw/mon/task"); name {
		case "dw/mon":
			request(n.open(name, graph...))
		case "dw/mon/task":
			request(n.open(name, append(graph, pb.MetadataGraphTask, "task")...))
		default:
			request(n.open(name))
		}
		return
	}

	id := oneOf(random, alive...)
	var grant *pb.Event
	for _, e := range n.events {
		if e.Type == pb.EventType_EVENT_TYPE_GRANTED && e.Session.Id == id {
			grant = e
		}
	}
	switch choice := random.IntN(20); {
	case choice < 2:
		request(id)
	case choice < 4 && grant != nil:
		n.send(&pb.Request{Op: &pb.Request_Release{Release: &pb.ReleaseRequest{SessionId: id, Lock: grant.Lock, Token: grant.Token}}})
	case choice < 5 && grant != nil && grant.Once != "":
		n.send(&pb.Request{Op: &pb.Request_MarkDone{MarkDone: &pb.MarkDoneRequest{Lock: grant.Lock, Once: grant.Once, Token: grant.Token}}})
	case choice < 7:
		n.silence(id)
	case choice < 10:
		n.pass(oneOf(random, time.Second, 20*time.Second, 3*time.Minute, 15*time.Minute))
	default:
		n.end(id, oneOf(random, succeeded, succeeded, succeeded, succeeded, succeeded, nil, failed, canceled))
	}
}

// verdicts lists what "explain --problems" takes from an answer.
func verdicts(resp *pb.ListJobsResponse) string {
	var lines []string
	for _, job := range resp.Jobs {
		open := job.RunningCount + job.WaitingCount
		health := job.Health
		if health == pb.JobHealth_JOB_HEALTH_ACTIVE {
			health = pb.JobHealth_JOB_HEALTH_OK
		}
		if health != pb.JobHealth_JOB_HEALTH_OK || open > 0 {
			lines = append(lines, fmt.Sprintf("%s: %v, stuck: %v, %d open, %d failures, the last: %s",
				job.Name, health, job.Stuck, open, job.FailureCount, job.LastFailure.GetText()))
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// The reader of a search for problems judges only the events that pass the filter, whereas "jobs"
// judges all of them.
func TestProblemsAgreeWithJobsOnRandomNights(t *testing.T) {
	for seed := range uint64(70) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			n := newNight(t)
			n.member.FileBytes = oneOf(random, 4<<10, 16<<10, 1<<20)
			for range 20 + random.IntN(150) {
				n.step(random)
			}
			n.pass(oneOf(random, time.Second, 5*time.Minute, 70*time.Minute))

			part := jobs.Query{From: origin.Add(n.now / 5), To: origin.Add(n.now * 4 / 5)}
			for _, q := range []jobs.Query{{}, part} {
				for _, user := range []*access.User{access.Local(), eve} {
					all := n.search(jobs.Search{Query: q, Now: origin.Add(n.now), Live: true}, user)
					if got, want := verdicts(n.problemsIn(q, user)), verdicts(all); got != want {
						t.Errorf("%s, %v: the problems are\n%s\nbut the jobs are\n%s", user.Name, q, got, want)
					}
				}
			}
			n.ask(jobs.Query{}) // compares the files with the events that the engine returned
		})
	}
}
