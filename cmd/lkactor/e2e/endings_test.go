//go:build linux

package e2e

import (
	"strings"
	"sync"
	"testing"
)

// This file has the table of endings, which holds for every client; see docs/reference/outcomes.md.
// The first three columns describe a job, and the others what must follow:
//
//	event    what happens to the job's wait or lease; see waitEvents and leaseEvents
//	work     how the work ends; "stop," means that the job was told to stop before the event
//	once     whether the job has a value for once; "any" stands for both "no" and "yes"
//	outcome  Result.Outcome
//	history  the outcome in the service's history
//	next     what a second job with the value does, if the first job has a value
//	Go       all that the error matches; see matchedErrors
//	run      the exit code of lkactor run
//	graph    what becomes of a graph's task, which is a Checkpoint for once; see graphJob.verdict
//	Python   the exception that leaves the block; SystemExit is followed by its code
//
// A row does not apply to the clients that have "-" in their column. A graph that is stopped reports
// its waiting tasks itself, and distrusts any success after the stop.
const endingsTable = `
event      work           once  outcome      history    next   Go                             run  graph    Python

done       -              yes   Skipped      nothing    skips  nil                            0    -        AlreadyDoneError
replaced   -              any   Replaced     nothing    runs   Replaced                       75   -        ReplacedError
busy       -              any   Busy         nothing    runs   Locked                         75   -        LockedError
elapsed    -              any   TimedOut     failed     runs   Locked,DeadlineExceeded        75   -        LockedError
stopped    -              any   Canceled     canceled   runs   Canceled                       130  -        KeyboardInterrupt
withdrawn  -              any   Revoked      canceled   runs   Revoked                        79   final    Error

held       succeeds       any   Succeeded    succeeded  skips  nil                            0    done     None
held       fails          any   Failed       failed     runs   work                           3    retried  ValueError
held       panics         any   Panicked     panicked   runs   panic                          -    final    -
held       killed         any   -            failed     runs   -                              137  -        -
held       exit(0)        no    -            succeeded  -      -                              -    -        SystemExit(0)
held       exit(0)        yes   -            failed     runs   -                              -    -        SystemExit(1)
held       stop,succeeds  no    Succeeded    succeeded  -      nil                            0    -        -
held       stop,succeeds  yes   Interrupted  canceled   runs   NotRecorded                    130  final    -
held       stop,fails     any   Canceled     canceled   runs   work                           3    final    KeyboardInterrupt

expired    succeeds       any   LeaseLost    lost       runs   LeaseLost                      79   free     LeaseLostError
expired    fails          any   LeaseLost    lost       runs   work,LeaseLost                 79   free     ValueError
expired    panics         any   Panicked     panicked   runs   panic                          -    final    -
expired    killed         any   -            lost       runs   -                              79   -        -
expired    exit(0)        any   -            lost       runs   -                              -    -        SystemExit(1)
expired    stop,succeeds  any   LeaseLost    lost       runs   LeaseLost                      79   final    -
expired    stop,fails     any   LeaseLost    lost       runs   work,LeaseLost                 79   final    KeyboardInterrupt

vanished   succeeds       any   LeaseLost    nothing    runs   LeaseLost                      79   free     LeaseLostError
vanished   fails          any   LeaseLost    nothing    runs   work,LeaseLost                 79   free     ValueError

revoked    succeeds       any   Revoked      canceled   runs   LeaseLost,Revoked              79   final    LeaseLostError
revoked    fails          any   Revoked      canceled   runs   work,LeaseLost,Revoked         79   final    ValueError
revoked    panics         any   Panicked     panicked   runs   panic,LeaseLost,Revoked        -    final    -
revoked    killed         any   -            canceled   runs   -                              79   -        -
revoked    exit(0)        any   -            canceled   runs   -                              -    -        SystemExit(1)
revoked    stop,succeeds  any   Revoked      canceled   runs   LeaseLost,Revoked              79   final    -
revoked    stop,fails     any   Revoked      canceled   runs   work,LeaseLost,Revoked         79   final    KeyboardInterrupt

forced     succeeds       any   LeaseLost    lost       runs   LeaseLost,Revoked              79   final    LeaseLostError
forced     fails          any   LeaseLost    lost       runs   work,LeaseLost,Revoked         79   final    ValueError
forced     panics         any   Panicked     panicked   runs   panic,LeaseLost,Revoked        -    final    -
forced     killed         any   -            lost       runs   -                              79   -        -
forced     exit(0)        any   -            lost       runs   -                              -    -        SystemExit(1)
forced     stop,succeeds  any   LeaseLost    lost       runs   LeaseLost,Revoked              79   final    -
forced     stop,fails     any   LeaseLost    lost       runs   work,LeaseLost,Revoked         79   final    KeyboardInterrupt

escalated  succeeds       any   LeaseLost    lost       runs   LeaseLost,Revoked              79   final    LeaseLostError
escalated  fails          any   LeaseLost    lost       runs   work,LeaseLost,Revoked         79   final    ValueError

unnoticed  succeeds       any   LeaseLost    lost       runs   LeaseLost,Revoked              79   final    LeaseLostError
unnoticed  fails          any   LeaseLost    lost       runs   work,LeaseLost,Revoked         79   final    ValueError
unnoticed  panics         any   Panicked     panicked   runs   panic,LeaseLost,Revoked        -    final    -
unnoticed  killed         any   -            lost       runs   -                              79   -        -
unnoticed  exit(0)        any   -            lost       runs   -                              -    -        SystemExit(1)
unnoticed  stop,succeeds  no    LeaseLost    lost       -      LeaseLost,Revoked              79   final    -
unnoticed  stop,succeeds  yes   LeaseLost    lost       runs   LeaseLost,Revoked,NotRecorded  79   final    -
unnoticed  stop,fails     any   LeaseLost    lost       runs   work,LeaseLost,Revoked         79   final    KeyboardInterrupt

refused    succeeds       yes   NotRecorded  failed     runs   NotRecorded                    74   -        NotRecordedError
refused    fails          yes   Failed       failed     runs   work                           3    -        ValueError
refused    panics         yes   Panicked     panicked   runs   panic                          -    -        -
refused    killed         yes   -            failed     runs   -                              137  -        -
refused    exit(0)        yes   -            failed     runs   -                              -    -        SystemExit(1)
refused    stop,succeeds  yes   Interrupted  canceled   runs   NotRecorded                    130  -        -
refused    stop,fails     yes   Canceled     canceled   runs   work                           3    -        KeyboardInterrupt

stale      succeeds       yes   NotRecorded  failed     runs   NotRecorded,StaleToken         79   -        NotRecordedError
`

// An ending is a row of endingsTable, for a job either with or without once.
type ending struct {
	event, work string
	once        bool

	outcome, history, next string
	goError, run, graph    string
	python                 string
}

func (e ending) String() string {
	name := e.event
	if e.begins() {
		name += "/" + e.work
	}
	if e.once {
		name += "/once"
	}
	return name
}

// begins reports whether the work is called.
func (e ending) begins() bool { return e.work != "-" }

// toldToStop reports whether the job is told to stop during its work.
func (e ending) toldToStop() bool { return strings.HasPrefix(e.work, "stop,") }

// lastStep returns what the work does in the end, such as "fails".
func (e ending) lastStep() string { return strings.TrimPrefix(e.work, "stop,") }

func parseEndings(t *testing.T) []ending {
	var endings []ending
	_, rows, _ := strings.Cut(endingsTable, "\n\n")
	for row := range strings.Lines(rows) {
		f := strings.Fields(row)
		if len(f) == 0 {
			continue
		}
		onces := map[string][]bool{"no": {false}, "yes": {true}, "any": {false, true}}
		if len(f) != 10 || onces[f[2]] == nil {
			t.Fatalf("malformed row %q", row)
		}
		for _, once := range onces[f[2]] {
			endings = append(endings, ending{
				event: f[0], work: f[1], once: once,
				outcome: f[3], history: f[4], next: f[5],
				goError: f[6], run: f[7], graph: f[8], python: f[9],
			})
		}
	}
	return endings
}

func TestEndings(t *testing.T) { testEndings(t, endingClients) }

func testEndings(t *testing.T, clients []endingClient) {
	t.Parallel()
	service := newEndingsService(t)
	// The trials mostly wait for a keepalive or an expiry, so t.Parallel would run too few at a time.
	var trials sync.WaitGroup
	for _, e := range parseEndings(t) {
		for _, c := range clients {
			if !c.applies(e) {
				continue
			}
			starting <- struct{}{}
			hasStarted := sync.OnceFunc(func() { <-starting })
			trials.Go(func() {
				defer hasStarted()
				t.Run(c.name+"/"+e.String(), func(t *testing.T) {
					service.newTrial(t, e, hasStarted).runWith(c)
				})
			})
		}
	}
	trials.Wait()
}
