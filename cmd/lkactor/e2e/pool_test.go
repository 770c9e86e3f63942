//go:build linux && integration

package e2e

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"testing"
)

// A pool is a number of jobs that ask for a slot of "pool". Each runs until the test finishes it.
type pool struct {
	*shell
	waiting []*process
	running map[int]*process // by slot
}

var slotPattern = regexp.MustCompile(`slot=(\d+) `)

// settle waits until exactly n jobs are running and the service has queued all the others. It fails
// the test if a job has started in the slot of one that is still running.
func (p *pool) settle(n int) {
	p.t.Helper()
	await(p.t, fmt.Sprintf("^%d running$", n), func() string {
		p.waiting = slices.DeleteFunc(p.waiting, func(job *process) bool {
			match := slotPattern.FindStringSubmatch(job.out.String())
			if match == nil {
				return false
			}
			slot, err := strconv.Atoi(match[1])
			check(p.t, err)
			if p.running[slot] != nil {
				p.t.Fatalf("two jobs have slot %d", slot)
			}
			p.running[slot] = job
			return true
		})
		return fmt.Sprint(len(p.running), " running")
	})
	p.await("lkactor locks --json", fmt.Sprintf(`"holderCount":%d,.*"waiterCount":%d,`, n, len(p.waiting)))
}

// finish lets the job in a slot end, and checks that it succeeds.
func (p *pool) finish(slot int) {
	p.t.Helper()
	job := p.running[slot]
	if job == nil {
		p.t.Fatalf("no job has slot %d", slot)
	}
	job.finish(0, "")
	delete(p.running, slot)
}

func TestResizePoolOfRunningJobs(t *testing.T) {
	t.Parallel()
	p := &pool{shell: newShell(t), running: make(map[int]*process)}
	flags := "--data data --listen " + freeAddress()
	server, _ := p.serve(flags)
	for range 40 {
		p.waiting = append(p.waiting, p.job("--semaphore pool=4 --ttl 5m"))
	}
	p.settle(4)
	p.finish(2)
	p.settle(4)

	p.run("lkactor pool set pool 1", 0, "4 holding, 35 waiting")
	for slot, running := range []int{3, 2, 1, 1} {
		p.finish(slot)
		p.settle(running)
	}
	p.finish(0)
	p.settle(1)

	p.run("lkactor pool set pool 0", 0, "1 holding, 33 waiting")
	p.finish(0)
	p.settle(0)
	server.kill()
	p.serve(flags)
	p.run("lkactor pool list", 0, `\npool +paused +4 +0 +33 `)
	p.settle(0)

	p.run("lkactor pool set pool 8", 0, "8 holding, 25 waiting")
	for len(p.waiting) > 0 {
		p.settle(min(8, len(p.waiting)))
		for _, job := range p.running {
			job.stdin.Close() // so that they end in parallel
		}
		for slot := range p.running {
			p.finish(slot)
		}
	}
	p.run("lkactor pool list", 0, `\npool +8 +4 +0 +0 `)
}
