package backlog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// inspect locks b until the caller calls done. Unlike unlock, that starts no job, which would hide
// a missing dispatch.
func inspect(b *Backlog) (done func()) {
	b.lock()
	return func() { <-b.mu }
}

// A fleet is a backlog with jobs that never block.
type fleet struct {
	*Backlog
	waiting []*Job
}

func (f *fleet) add(n int, spec func(i int) Spec) {
	for i := range n {
		s := spec(i)
		s.Logger = discard
		j := f.NewJob(s)
		j.join()
		f.waiting = append(f.waiting, j)
	}
}

// admitted returns the jobs that have been admitted since the last call.
func (f *fleet) admitted() (jobs []*Job) {
	defer inspect(f.Backlog)()
	f.waiting = slices.DeleteFunc(f.waiting, func(j *Job) bool {
		if j.state == starting {
			jobs = append(jobs, j)
		}
		return j.state == starting
	})
	return jobs
}

// queueAll lets the service queue every job that is admitted, at the lock that at returns.
func (f *fleet) queueAll(at func(*Job) string) (all []*Job) {
	for jobs := f.admitted(); jobs != nil; jobs = f.admitted() {
		for _, j := range jobs {
			j.Queued(Obstacle{Lock: at(j), Until: time.Now()})
		}
		all = append(all, jobs...)
	}
	return all
}

func (f *fleet) refuse(jobs []*Job) {
	for _, j := range jobs {
		j.Refused(errFull)
	}
	f.waiting = slices.Concat(jobs, f.waiting)
}

func ownLock(i int) Spec { return Spec{First: fmt.Sprint(i), Locks: []string{fmt.Sprint(i)}} }

func atFirst(j *Job) string { return j.spec.First }

func TestBusyLocksShareTheRoom(t *testing.T) {
	for locks, want := range map[int]int{1: 256, 2: 342, 255: 510, 2000: 2000} {
		f := fleet{Backlog: New()}
		f.add(4000, func(i int) Spec { return ownLock(i % locks) })
		if got := len(f.queueAll(atFirst)); got != want {
			t.Errorf("%d locks have %d requests, want %d", locks, got, want)
		}
	}
}

// A job can move between the queues of its locks, but must not do so at every grant.
func TestJobsAreHeldABoundedNumberOfTimes(t *testing.T) {
	const jobs = 10_000
	for _, tables := range []int{1, 100, 2000} {
		f := fleet{Backlog: New()}
		f.add(jobs, func(i int) Spec {
			table := fmt.Sprint(i % tables)
			return Spec{First: table, Locks: []string{table, "pool"}}
		})
		queue := f.queueAll(atFirst)
		atPool := func(*Job) string { return "pool" }
		for _, j := range queue {
			j.Queued(Obstacle{Lock: "pool", Until: time.Now()})
		}
		for queue = append(queue, f.queueAll(atPool)...); len(queue) > 0; {
			n := min(len(queue), 16)
			for _, j := range queue[:n] {
				j.Granted(time.Now())
			}
			queue = append(queue[n:], f.queueAll(atPool)...)
		}
		if len(f.waiting) > 0 || f.holds > 3*jobs {
			t.Errorf("%d tables: %d jobs are left after %d holds", tables, len(f.waiting), f.holds)
		}
	}
}

// A job counts at its first lock until the service says where it waits, so in a small room that
// must be known early.
func TestJobsReportTheirQueueSoonerInASmallRoom(t *testing.T) {
	f := fleet{Backlog: New()}
	f.add(1, ownLock)
	f.room = 30
	f.recoversAt = time.Now().Add(time.Hour)
	f.add(10, func(i int) Spec { return ownLock(1 + i) })
	for i, j := range f.admitted() {
		if prompt := j.Sending(); prompt != (i == 10) {
			t.Errorf("job %d needs a prompt response: %t", i, prompt)
		}
	}
}

func TestOldestJobTriesAloneAfterARefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := fleet{Backlog: New()}
		want := func(when string, n int) []*Job {
			t.Helper()
			synctest.Wait()
			jobs := f.admitted()
			if len(jobs) != n {
				t.Fatalf("%d jobs start %s, want %d", len(jobs), when, n)
			}
			return jobs
		}
		f.add(1000, ownLock)
		burst := want("at first", maxStarting)
		f.refuse(burst[:100])
		for _, j := range burst[100:] {
			j.Granted(time.Now())
		}
		want("after the successes of an earlier round", 0)

		burst[100].End(true)
		burst[100].End(true)
		oldest := want("after two jobs have ended", 1)
		if oldest[0] != burst[0] {
			t.Fatalf("job %d tries first", oldest[0].arrival)
		}
		f.refuse(oldest)
		f.refuse(want("if a job has ended during the refused attempt", 1))
		want("during the pause", 0)

		for range 20 {
			time.Sleep(maxPause)
			f.refuse(want("after the pause", 1))
		}
		time.Sleep(maxPause/2 - 1)
		want("before a long pause is over", 0)
		time.Sleep(maxPause)
		for n := 1; n <= maxStarting; n *= 2 {
			for _, j := range want("after all have got in", n) {
				j.Granted(time.Now())
			}
		}
		for _, j := range want("once the quota is forgotten", maxStarting) {
			j.Granted(time.Now())
		}
		burst = f.admitted()
		if o := burst[0].Obstacle(); o.Quota != nil {
			t.Fatal("the jobs are still paced")
		}

		f.refuse(burst)
		time.Sleep(minPause)
		want("after a short pause", 1)
	})
}

func TestJobThatIsAdmittedAsItTimesOutFreesItsSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := fleet{Backlog: New()}
		f.maxStarting = 0
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		late := f.NewJob(ownLock(1))
		result := make(chan error)
		go func() { result <- late.Wait(ctx, t.Context()) }()
		synctest.Wait()
		f.add(1, ownLock)

		// Holding the mutex lets the timeout wake the job, but not act before the job is admitted.
		f.lock()
		<-ctx.Done()
		synctest.Wait()
		f.maxStarting = 1
		f.unlock()
		if err := <-result; !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("got error %v, want a timeout", err)
		}
		late.Leave()
		if len(f.admitted()) != 1 {
			t.Error("the next job does not start")
		}
	})
}

func TestPairHoldsOnlyTheJobsThatHaveBothLocks(t *testing.T) {
	f := fleet{Backlog: New()}
	f.add(maxRequests, ownLock)
	f.queueAll(atFirst) // fills the room
	in := func(table, pool string) func(int) Spec {
		return func(int) Spec { return Spec{First: table, Locks: []string{table, pool}, Exclusive: true} }
	}
	atPool := func(j *Job) string { return j.spec.Locks[1] }
	// Running jobs give the pool a reserve.
	f.add(10, func(i int) Spec { return in(fmt.Sprint("running", i), "pool")(i) })
	for jobs := f.admitted(); len(f.waiting) > 0 || jobs != nil; jobs = f.admitted() {
		for _, j := range jobs {
			j.Queued(Obstacle{Lock: "pool"})
			if j.spec.First != "running9" { // which keeps the pool in use
				j.Granted(time.Now())
			}
		}
	}

	f.add(3, in("site", "pool"))
	if n := len(f.queueAll(atPool)); n != 1 {
		t.Errorf("%d jobs for one site wait for the pool, want 1", n)
	}
	if got := f.waiting[0].Obstacle().Lock; got != "pool" {
		t.Errorf("the next job reports that it waits for %q, want the pool", got)
	}
	f.add(1, in("other site", "pool"))
	f.add(1, in("site", "other pool"))
	if n := len(f.queueAll(atPool)); n != 2 {
		t.Errorf("%d jobs with only one of the two locks were admitted, want 2", n)
	}
}

func TestUnparkResumesAJobOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New()
		spec := Spec{First: "L", Locks: []string{"L"}, Ordered: true, Logger: discard}
		older := b.NewJob(spec)
		defer older.Leave()
		if err := older.Wait(t.Context(), t.Context()); err != nil {
			t.Fatal(err)
		}

		parked := b.NewJob(spec)
		defer parked.Leave()
		resumed := make(chan struct{}, 2)
		if !parked.Park(func() { resumed <- struct{}{} }, time.Time{}) {
			t.Fatal("the job was not parked")
		}
		parked.Unpark()
		parked.Unpark()
		synctest.Wait()
		if len(resumed) != 1 {
			t.Errorf("the job was resumed %d times", len(resumed))
		}
	})
}

// The nested job is behind an older one that the quota always refuses, so it is never admitted.
func TestParkedJobResumesWhenItHasStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New()
		spec := Spec{First: "L", Locks: []string{"L"}, Ordered: true, Logger: discard}
		older := b.NewJob(spec)
		go func() {
			defer older.Leave()
			for older.Wait(t.Context(), t.Context()) == nil {
				older.Refused(errFull)
			}
		}()
		synctest.Wait()

		spec.Depth = 1
		nested := b.NewJob(spec)
		defer nested.Leave()
		began := time.Now()
		resumed := make(chan struct{})
		nested.Park(func() { close(resumed) }, began.Add(time.Hour))
		const progressAfter = maxStall / 2 // so the first check finds no stall
		time.AfterFunc(progressAfter, func() { b.NewJob(Spec{}).End(true) })
		<-resumed
		err := nested.Wait(t.Context(), t.Context())
		stalled := time.Since(began) - progressAfter
		if !errors.Is(err, ErrStalled) || stalled < maxStall || stalled > 2*maxStall {
			t.Errorf("after a stall of %v: %v", stalled, err)
		}
	})
}
