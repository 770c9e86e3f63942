package server

import (
	"context"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/history"
	"github.com/leasekeeper/lkactor/sequencer/jobs"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

const (
	// defaultJobsPeriod is the period of a ListJobs request without a start.
	defaultJobsPeriod = 24 * time.Hour
	// maxJobsTextBytes exceeds the length of any name in a history.
	maxJobsTextBytes = 4 << 10
	// limitOfRoles goes to every viewer of some locks, so it does not reveal whether anything is hidden.
	limitOfRoles = "your roles hide the waits for other locks, and other users' jobs that gave up " +
		"in their client's backlog"
)

// listJobs serves ListJobs from the history or, if there is none, from the engine's memory. Like
// ReadHistory, it ends with an error if the user's roles change.
func (s *Server) listJobs(ctx context.Context, req *pb.ListJobsRequest, send sendFunc) error {
	x := exchangeOf(ctx)
	if err := checkHistoryRequest(&pb.ReadHistoryRequest{From: req.From, To: req.To}, x.User); err != nil {
		return err
	}
	now := time.Now()
	query, rejection := jobsQuery(req, now)
	if rejection != nil {
		return rejection
	}
	end, rejection := x.startHistoryCall()
	if rejection != nil {
		return rejection
	}
	defer end()

	user := x.User
	respond := func(resp *pb.ListJobsResponse) error {
		if err := x.extendAs(user); err != nil {
			return err
		}
		return send(resp, false)
	}
	var resp *pb.ListJobsResponse
	var err error
	if s.member != nil {
		read := func(
			req *pb.ReadHistoryRequest, visit func(*history.Brief), send func(*pb.ReadHistoryResponse) error,
		) error {
			return s.member.ReadHistory(ctx, req, user, visit, send)
		}
		resp, err = jobs.Search{Query: query, Read: read, Now: now, Live: true, Provisional: respond}.Run()
	}
	if resp == nil && err == nil {
		ask := func(req *pb.Request) (*pb.Response, error) { return s.roundTrip(ctx, user, req) }
		resp, err = jobs.Recall{Query: query, Ask: ask, Now: now}.Run()
	}
	if err != nil {
		return journalError(err)
	}
	if !user.Has(access.RoleViewer, "") {
		resp.Limits = append(resp.Limits, limitOfRoles)
	}
	return respond(resp)
}

func jobsQuery(req *pb.ListJobsRequest, now time.Time) (jobs.Query, *pb.Error) {
	q := jobs.Query{Text: req.Text}
	end := now
	if req.To != nil && req.To.AsTime().Before(now) {
		q.To = req.To.AsTime()
		end = q.To
	}
	q.From = end.Add(-defaultJobsPeriod)
	if req.From != nil {
		q.From = req.From.AsTime()
	}
	switch {
	case req.To != nil && req.To.AsTime().Before(q.From):
		return q, request.Invalid("to", "must not be before from")
	case len(req.Text) > maxJobsTextBytes:
		return q, request.Invalid("text", "must not be longer than 4 KiB")
	}
	return q, nil
}
