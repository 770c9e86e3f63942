package jobs

import (
	"fmt"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/history"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	// maxWarnings limits the warnings of a search that an answer repeats.
	maxWarnings = 20
	// maxSilence is how long a history can lack a mark while a session is being kept alive.
	maxSilence = 5 * time.Minute
)

// A Reader runs a [history.Search] with the given request, Visit and send.
type Reader func(*pb.ReadHistoryRequest, func(*history.Brief), func(*pb.ReadHistoryResponse) error) error

// A Search answers a query from a history.
type Search struct {
	Query
	Read Reader
	// Now is the current time.
	Now time.Time
	// Live means that the history belongs to a running server, so it is complete up to Now.
	Live bool
	// Provisional, if not nil, receives the answer so far, about once a second.
	Provisional func(*pb.ListJobsResponse) error
}

// Run returns the final answer, or nil if no history is being recorded.
func (s Search) Run() (*pb.ListJobsResponse, error) {
	t := NewTable(s.Query)
	var status *pb.ReadHistoryResponse
	var warnings []string
	skipped := 0
	req := &pb.ReadHistoryRequest{From: timestamp(s.From), To: timestamp(s.To)}
	err := s.Read(req, t.visit, func(page *pb.ReadHistoryResponse) error {
		status = page
		fit := min(len(page.Warnings), maxWarnings-len(warnings))
		warnings = append(warnings, page.Warnings[:fit]...)
		skipped += len(page.Warnings) - fit
		if s.Provisional == nil || page.Position == nil {
			return nil
		}
		resp := t.Answer(page.Position.AsTime())
		resp.Provisional = true
		resp.Position = page.Position
		resp.Since = timestamp(s.since(page))
		return s.Provisional(resp)
	})
	if err != nil {
		return nil, err
	}
	isSwitchedOff := s.Live && status.EndIsLost && status.Position.AsTime().Before(s.From)
	if len(warnings) == 0 && (status.First == nil || isSwitchedOff) {
		return nil, nil
	}
	if status.First == nil {
		warnings = append(warnings, "no history can be read")
	}
	if skipped > 0 {
		warnings = append(warnings, fmt.Sprintf("%d more warnings are left out", skipped))
	}
	t.closeGap()
	return s.conclude(t, status, warnings), nil
}

func (s Search) since(status *pb.ReadHistoryResponse) time.Time {
	if status.First != nil && status.First.AsTime().After(s.From) {
		return status.First.AsTime()
	}
	return s.From
}

// conclude returns the final answer, with the parts of the period that the history lacks.
func (s Search) conclude(t *Table, status *pb.ReadHistoryResponse, warnings []string) *pb.ListJobsResponse {
	end := s.Now
	if t.isAfterPeriod(end) {
		end = s.To
	}
	known := end // the time up to which the events are complete
	isCurrent := s.Live && !status.EndIsLost && len(warnings) == 0
	if status.Position != nil && !isCurrent {
		known = status.Position.AsTime()
	}
	// Without an end, the period of an old copy of a history lasts until now as well. Nothing tells
	// it from the history of a server that has crashed.
	abandoned := BreaksOff(known, end) && !s.Live
	resp := t.answer(known, abandoned)
	resp.Position = status.Position
	since := s.since(status)
	resp.Since = timestamp(since)

	if !s.From.IsZero() && since.After(s.From) {
		warnings = append(warnings, "the history begins at "+formatTime(since))
	}
	switch {
	case s.From.After(s.Now):
		warnings = append(warnings, "the period has not begun")
	case status.EndIsLost && !known.After(end):
		warnings = append(warnings, "the history cannot be read after "+formatTime(known))
	case known.Before(end):
		warnings = append(warnings, "the history ends at "+formatTime(known)+
			"; after that, the server was idle, down or not recording here")
	}
	resp.Limits = append(warnings, resp.Limits...)
	return resp
}
