package backlog

import (
	"context"
	"time"
)

// This file lets a job wait without a goroutine, whose stack would be most of its memory.

// A parking is the wait of a job that has no goroutine.
type parking struct {
	resume func()
	stops  []func() bool // for its timers and contexts
	stall  *time.Timer   // nil unless the job is nested
}

// Park adds the job to the backlog, as Wait does. If the job may not start yet, Park returns true,
// and calls resume on a new goroutine once Wait would return, one of the contexts is done, or the
// deadline has passed. The deadline may be zero. In any case, the caller must go on to Wait or Leave.
func (j *Job) Park(resume func(), deadline time.Time, contexts ...context.Context) bool {
	b := j.backlog
	b.lock()
	defer b.unlock()
	j.enter()
	b.dispatch()
	if j.state == starting {
		return false
	}

	p := &parking{resume: resume}
	wake := j.Unpark
	for _, ctx := range contexts {
		if ctx.Done() != nil {
			p.stops = append(p.stops, context.AfterFunc(ctx, wake))
		}
	}
	if !deadline.IsZero() {
		p.stops = append(p.stops, time.AfterFunc(time.Until(deadline), wake).Stop)
	}
	if j.spec.Depth > 0 {
		p.stall = time.AfterFunc(maxStall, j.recheckStall)
	}
	j.parking = p
	b.waiting.Add(1)
	return true
}

// Unpark resumes the job if it is parked. It may be called concurrently with the other methods.
func (j *Job) Unpark() {
	j.backlog.lock()
	defer j.backlog.unlock()
	j.unpark()
}

// recheckStall resumes a parked job that has stalled, or else plans the next check.
func (j *Job) recheckStall() {
	d, err := j.checkStall()
	j.backlog.lock()
	defer j.backlog.unlock()
	if err != nil {
		j.unpark()
	} else if j.parking != nil {
		j.parking.stall.Reset(d)
	}
}

// unpark is Unpark for a caller that holds mu.
func (j *Job) unpark() {
	p := j.parking
	if p == nil {
		return
	}
	j.parking = nil
	j.backlog.waiting.Add(-1)
	for _, stop := range p.stops {
		stop()
	}
	if p.stall != nil {
		p.stall.Stop()
	}
	go p.resume()
}
