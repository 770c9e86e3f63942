package history

import (
	"bytes"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file finds the runs of jobs that a search for problems follows: those that went wrong, the
// next success of each such job, those that may hang, and each job's longest run, by which the
// reader judges whether another run hangs. Of a graph's other tasks, the search selects only the
// ends, which the reader counts.

// maxFailingNames limits the jobs whose next success a filter looks for. Beyond that, it follows
// every success.
const maxFailingNames = 100_000

const (
	// maxTimedNames limits the jobs whose longest run a filter looks for. Of the other jobs, it
	// follows the runs that are longer than longRun.
	maxTimedNames = 10_000
	longRun       = 30 * time.Minute
)

// previewRun looks at a line ahead of a search for problems.
func (f *filter) previewRun(l *line) {
	if len(l.lock) > 0 && !f.view.seesAll && !f.mayBeVisible(l.lock) {
		return
	}
	f.previewLease(l)
	isEnd := l.kind == pb.EventType_EVENT_TYPE_SESSION_ENDED
	var outcome []byte
	var hasOutcome bool
	if isEnd {
		// The key's opening quote is left out, because a search stops at every match of its first byte.
		_, outcome, hasOutcome = bytes.Cut(l.text, []byte(`outcome":{`))
	}
	succeeded := bytes.HasPrefix(outcome, []byte(`"kind":"OUTCOME_KIND_SUCCEEDED"`))
	isCutShort := isLoss(l) || l.cause == pb.Cause_CAUSE_SESSION_EXPIRED || l.cause == pb.Cause_CAUSE_REVOKED
	// Without an outcome, an orderly end of the work makes up for a failure too.
	mayMakeGood := succeeded || isEnd && l.cause == pb.Cause_CAUSE_SESSION_CLOSED && f.hasWorked(l)
	isFull := len(f.failing) >= maxFailingNames
	switch {
	case isCutShort, hasOutcome && !succeeded, l.kind == pb.EventType_EVENT_TYPE_REFUSED:
		f.sessions.add(l.session)
		if !isFull {
			f.failing[string(sessionName(l))] = true
		}
	case l.kind == pb.EventType_EVENT_TYPE_WITHDRAWN && l.cause != pb.Cause_CAUSE_MOVED:
		// However this run ends, it must not take the place of the next success.
		f.sessions.add(l.session)
	case mayMakeGood && isFull:
		f.sessions.add(l.session)
	case mayMakeGood && f.failing[string(sessionName(l))] && !f.sessions.has(l.session):
		f.sessions.add(l.session)
		// A success that the user cannot see must not take the place of the next visible success.
		if f.hasWorked(l) || f.view.seesAll {
			delete(f.failing, string(sessionName(l)))
		}
	}
	if isEnd {
		f.previewLength(l, succeeded || !hasOutcome)
	}
}

// hasWorked reports whether the session of a line has been granted a lock that the user may see.
func (f *filter) hasWorked(l *line) bool {
	_, ok := f.working[fingerprintOf(l.session)]
	return ok
}

// previewLength follows a run that has ended well, if it is the longest of its job so far. A run that
// began in an earlier file is followed anyway.
func (f *filter) previewLength(l *line, endedWell bool) {
	session := fingerprintOf(l.session)
	start, hasWorked := f.working[session]
	delete(f.working, session)
	end := f.times.parse(l.time)
	if !hasWorked || !endedWell || end.Before(f.from) {
		return
	}
	name := sessionName(l)
	longest, isTimed := f.longest[string(name)]
	if !isTimed && len(f.longest) == maxTimedNames {
		longest = longRun
	}
	length := time.Duration(end.UnixNano() - start)
	// Each run of a graph has new names for its tasks, which would crowd out those of other jobs.
	if length <= longest || isTask(l) {
		return
	}
	f.sessions.add(l.session)
	if isTimed || len(f.longest) < maxTimedNames {
		f.longest[string(name)] = length
	}
}

// previewLease tracks the leases that outlast the file or the period, and when runs begin to work.
func (f *filter) previewLease(l *line) {
	isGrant := l.kind == pb.EventType_EVENT_TYPE_GRANTED
	if !isGrant && l.kind != pb.EventType_EVENT_TYPE_LEASE_ENDED || !f.to.IsZero() && f.times.parse(l.time).After(f.to) {
		return
	}
	if !isGrant {
		delete(f.lasting, fingerprintOf(f.claimKey(l)))
		return
	}
	f.lasting[fingerprintOf(f.claimKey(l))] = l.number
	session := fingerprintOf(l.session)
	if _, isWorking := f.working[session]; !isWorking {
		f.working[session] = f.times.parse(l.time).UnixNano()
	}
}

// matchesRun reports whether a line belongs to a run that previewRun has found.
func (f *filter) matchesRun(l *line) bool {
	return f.sessions.has(l.session) ||
		l.kind == pb.EventType_EVENT_TYPE_GRANTED && f.lasting[fingerprintOf(f.claimKey(l))] == l.number
}

var taskLabel = []byte(`"` + pb.MetadataGraphTask + `":`)

// isTask reports whether the session of a line is an attempt of a graph's task.
func isTask(l *line) bool { return bytes.Contains(l.text, taskLabel) }

// sessionName returns the name of a line's session, with the escape sequences of JSON.
func sessionName(l *line) []byte {
	rest, found := bytes.CutPrefix(l.tail, []byte(`,"name":"`))
	if !found {
		_, rest, _ = bytes.Cut(l.text, []byte(`","name":"`))
	}
	name, _, _ := bytes.Cut(rest, []byte(`","`))
	return name
}
