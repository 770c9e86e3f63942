package jobs

import (
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file is for callers that fill a table themselves, and look for what no single event shows.

// BreaksOff reports whether a history that ends at known has been silent for so long before end that
// no session can have been kept alive.
func BreaksOff(known, end time.Time) bool { return end.Sub(known) > maxSilence }

// Conclude is like [Table.Answer]. If the history broke off, the open runs count as cut short.
func (t *Table) Conclude(known time.Time, brokeOff bool) *pb.ListJobsResponse {
	return t.answer(known, brokeOff)
}
