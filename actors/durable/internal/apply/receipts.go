package apply

import (
	"slices"
	"time"
)

// receipts records when this machine stored the entries that it has not applied yet. A new leader
// resumes its clock from the last timestamp in the log, plus the time since it stored that entry
// (E5). The entry may be applied much later, for example only after the election, and counting from
// then would extend every lease by that delay.
type receipts struct {
	list []receipt
}

type receipt struct {
	first, last uint64 // log indexes
	at          time.Time
}

// add records that a range of entries was stored just now, possibly replacing earlier ones.
func (r *receipts) add(first, last uint64) {
	r.list = append(r.list, receipt{first: first, last: last, at: time.Now()})
}

// take returns when an entry was stored, or the zero time if it was already on disk at startup. It
// discards the receipts of lower indexes.
func (r *receipts) take(index uint64) time.Time {
	r.list = slices.DeleteFunc(r.list, func(c receipt) bool { return c.last < index })
	// If an entry was replaced, its latest receipt counts.
	for _, c := range slices.Backward(r.list) {
		if c.first <= index {
			return c.at
		}
	}
	return time.Time{}
}
