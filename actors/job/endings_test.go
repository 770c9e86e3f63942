package job_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
)

// TestEndings stops a job in every way at every moment of its life, and checks the promises in
// the comment of client.Client.Run. This file lists the cases, endings_trial_test.go runs one,
// and endings_promises_test.go judges it.

// endingStride is the distance between the cases that run. The integration tag sets it to 1.
var endingStride = 11

// An ending is one case.
type ending struct {
	kind     kind
	stop     stop
	moment   moment
	reaction reaction
	crowd    int // the number of other jobs that share the cause
}

// A kind is a way to run work under locks.
type kind string

const (
	viaRun   kind = "Run"
	viaFunc  kind = "Func"
	viaActor kind = "Actor"
)

// A moment is a request, response or callback in the life of an undisturbed job.
type moment struct {
	name     string
	at       time.Duration // since the job began
	callback bool          // the user's code is running
	working  bool          // the work has begun and not ended
	later    bool          // it stands for the wait that follows the named moment
}

// A reaction is what the work does once it notices a stop.
type reaction string

const (
	fails            reaction = "fails"
	returnsNil       reaction = "returns nil"
	panics           reaction = "panics"
	isSlow           reaction = "is slow"
	isStuck          reaction = "is stuck"
	panicsInStopping reaction = "panics in Stopping"
)

// A stop is a way to end a job.
type stop struct {
	name  string
	do    func(*trial)
	crowd int // how many jobs it takes to show its races, or 0 if jobs cannot share it
	// applies, if not nil, reports whether the stop is possible.
	applies func(ending) bool
	// byWait means that Wait elapses instead. Pauses have jitter, so that is only near the moment.
	byWait bool

	// unstarted is what the error matches if the work never began. If it is nil, the job must start
	// over instead.
	unstarted []error
	// keeps is how long after the stop the work keeps its locks at least.
	keeps time.Duration
	// harmless means that work which has begun must succeed.
	harmless bool
	// forced means that the locks may be gone before the work has been canceled.
	forced bool
}

const forever = time.Hour

var (
	canceled  = []error{context.Canceled}
	timedOut  = []error{context.DeadlineExceeded}
	withCause = []error{context.Canceled, errShutdown}
)

func isTask(e ending) bool { return e.kind != viaRun }

var stops = []stop{
	{name: "cancel", do: cancelWith(context.Canceled), crowd: 6, unstarted: canceled, keeps: forever},
	{name: "cause", do: cancelWith(errShutdown), crowd: 6, unstarted: withCause, keeps: forever},
	{name: "deadline", do: cancelWith(context.DeadlineExceeded), crowd: 6, unstarted: timedOut, keeps: forever},
	{name: "WaitContext", do: (*trial).drain, crowd: 6, unstarted: withCause, keeps: forever, harmless: true},
	{name: "Wait", do: func(*trial) {}, byWait: true, unstarted: timedOut, keeps: forever},
	{name: "actor", do: (*trial).stopActor, applies: isTask, unstarted: canceled, keeps: forever},
	{name: "scheduler", do: (*trial).stopAllActors, crowd: 6, applies: isTask, unstarted: canceled, keeps: forever},
	{name: "Close", do: (*trial).closeClient, crowd: 100, unstarted: []error{client.ErrClosed}, keeps: 5 * time.Second},
	{name: "Engine.Stop", do: (*trial).stopEngine, crowd: 6, unstarted: []error{client.ErrStopped}, forced: true},
	{name: "revocation", do: revoke(false), unstarted: []error{client.ErrRevoked}},
	{name: "force", do: revoke(true), forced: true},
	{name: "expiry", do: outage(trialTTL + 10*time.Second), crowd: 6},
	{name: "outage", do: outage(shortOutage), keeps: forever, harmless: true},
	{
		name: "panic", do: func(tr *trial) { tr.subject.panic() }, keeps: forever,
		applies: func(e ending) bool { return e.moment.callback && !e.moment.later },
	},
	{
		name: "outage and cancel", unstarted: canceled, keeps: forever,
		do: func(tr *trial) {
			outage(shortOutage)(tr)
			cancelWith(context.Canceled)(tr)
		},
	},
	{
		name: "Engine.Stop and Close", unstarted: []error{client.ErrStopped}, forced: true,
		do: func(tr *trial) {
			tr.stopEngine()
			tr.after(5500*time.Millisecond, tr.closeClient) // a keepalive has noticed by then
		},
	},
}

// endingsOf returns all cases for one kind of job.
func endingsOf(k kind, moments []moment) []ending {
	var all []ending
	for _, stop := range stops {
		for _, moment := range moments {
			reactions := []reaction{fails}
			if moment.working && !stop.harmless {
				reactions = append(reactions, returnsNil, panics, isSlow, isStuck)
				if k == viaActor {
					reactions = append(reactions, panicsInStopping)
				}
			}
			for _, r := range reactions {
				all = append(all, ending{kind: k, stop: stop, moment: moment, reaction: r})
			}
			if stop.crowd > 0 {
				all = append(all, ending{kind: k, stop: stop, moment: moment, reaction: returnsNil, crowd: stop.crowd})
			}
		}
	}
	return slices.DeleteFunc(all, func(e ending) bool { return e.stop.applies != nil && !e.stop.applies(e) })
}

// momentsOf runs an undisturbed job, and returns its moments and the waits between them.
func momentsOf(t *testing.T, k kind) []moment {
	var moments []moment
	synctest.Test(t, func(t *testing.T) {
		tr := runTrial(t, ending{kind: k, stop: stop{keeps: forever, harmless: true}})
		for i, s := range tr.moments {
			moments = append(moments, s)
			if i+1 < len(tr.moments) && tr.moments[i+1].at > s.at+intoWait {
				s.later = true
				s.at += intoWait
				moments = append(moments, s)
			}
		}
	})
	for _, name := range []string{"send OpenSession 2", "OnWait 4", "work begins 2", "receive MarkDone 1"} {
		if !slices.ContainsFunc(moments, func(s moment) bool { return s.name == name }) {
			t.Fatalf("the job misses a phase, because it has no moment %q: %v", name, moments)
		}
	}
	return moments
}

func (e ending) String() string {
	when := "at"
	if e.moment.later {
		when = "after"
	}
	return fmt.Sprintf("%s/%s/%s %s/%s among %d", e.kind, e.stop.name, when, e.moment.name, e.reaction, e.crowd)
}

func TestEndings(t *testing.T) {
	stride := endingStride
	if testing.Short() {
		stride = 53
	}
	for _, k := range []kind{viaRun, viaFunc, viaActor} {
		for i, e := range endingsOf(k, momentsOf(t, k)) {
			if i%stride != 0 {
				continue
			}
			t.Run(e.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					tr := runTrial(t, e)
					if tr.stoppedAt.IsZero() && !e.stop.byWait {
						t.Errorf("the job never reached the moment: %v", tr.moments)
					}
				})
			})
		}
	}
}
