package client

import (
	"context"
	"maps"
	"strconv"
	"sync"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A job that gives up in the backlog has no session, so the service would never hear of it. The
// client therefore opens and closes one session for all such jobs of one name that end together.
// Its label "lkactor.unsent" has their number. The session names no locks, so a user whose roles
// cover only some locks does not see it, and "lkactor explain --problems --lock" cannot rule out
// that those jobs wanted the lock.

const (
	maxUnsentReports    = 8 // in progress; further jobs wait, and so share their reports
	unsentReportTimeout = 5 * time.Second
)

// unsentJobs collects the jobs that wait to be reported.
type unsentJobs struct {
	sending chan struct{} // a semaphore

	mu      sync.Mutex
	waiting map[string]*unsentReport // by name
}

type unsentReport struct {
	count int
	ended chan struct{}
}

func newUnsentJobs() *unsentJobs {
	return &unsentJobs{sending: make(chan struct{}, maxUnsentReports), waiting: make(map[string]*unsentReport)}
}

// reportUnsent records a failure of job in the history, or else logs that it could not.
func (c *Client) reportUnsent(job *Job) {
	u := c.unsent
	u.mu.Lock()
	report, isShared := u.waiting[job.Name]
	if !isShared {
		report = &unsentReport{ended: make(chan struct{})}
		u.waiting[job.Name] = report
	}
	report.count++
	u.mu.Unlock()
	if isShared {
		<-report.ended
		return
	}
	defer close(report.ended)

	ctx, cancel := context.WithTimeout(c.ctx, unsentReportTimeout)
	defer cancel()
	select {
	case u.sending <- struct{}{}:
		defer func() { <-u.sending }()
	case <-ctx.Done():
	}
	u.mu.Lock()
	delete(u.waiting, job.Name)
	u.mu.Unlock()
	if err := c.sendUnsent(ctx, job, report.count); err != nil {
		job.Logger.Warn("the history lacks jobs that gave up waiting in the client's backlog",
			"session", job.Name, "jobs", report.count, "error", err)
	}
}

func (c *Client) sendUnsent(ctx context.Context, job *Job, count int) error {
	metadata := map[string]string{pb.MetadataUnsent: strconv.Itoa(count)}
	maps.Copy(metadata, job.Metadata)
	options := sessionOptions{ttl: job.TTL, metadata: metadata}
	resp, err := c.Do(ctx, &pb.Request{Op: &pb.Request_OpenSession{OpenSession: options.request(job.Name)}})
	if err != nil {
		return err
	}
	end := &pb.CloseSessionRequest{
		SessionId: resp.GetOpenSession().GetSessionId(),
		Outcome:   &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_KIND_FAILED},
	}
	_, err = c.Do(ctx, &pb.Request{Op: &pb.Request_CloseSession{CloseSession: end}})
	return err
}
