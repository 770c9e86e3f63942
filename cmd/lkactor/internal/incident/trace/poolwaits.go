package trace

import (
	"cmp"
	"fmt"
	"slices"
)

// maxRankedSizes is the number of sizes that a ranking lists for each lock.
const maxRankedSizes = 3

// poolWaits shows how much waiting happened under each size of a pool (N16). It counts the waiters
// instead of visiting them, so a resize takes the same time however long the queue is.
type poolWaits struct {
	waiters int
	counted Time       // the waiting up to this time has been added
	current *sizeWaits // nil if no size is stored
	ranked  []*sizeWaits
}

// sizeWaits is the time that requests have waited under one size.
type sizeWaits struct {
	pool    Pool
	seconds float64
}

// advance adds the waiting up to a time, except for what precedes from.
func (p *poolWaits) advance(from, to Time) {
	if p.counted.Valid && to.Seconds() <= p.counted.Seconds() {
		return
	}
	start := p.counted.Seconds()
	if from.Valid {
		start = max(start, from.Seconds())
	}
	if p.current != nil {
		p.current.seconds += float64(p.waiters) * max(0, to.Seconds()-start)
	}
	p.counted = to
}

// resize replaces the current size. It keeps the old one in ranked if that is among the sizes with
// the most waiting.
func (p *poolWaits) resize(next Pool) {
	if p.current != nil && p.current.seconds > 0 {
		p.ranked = append(p.ranked, p.current)
		slices.SortStableFunc(p.ranked, func(a, b *sizeWaits) int { return cmp.Compare(b.seconds, a.seconds) })
		p.ranked = p.ranked[:min(len(p.ranked), maxRankedSizes)]
	}
	p.current = nil
	if next.Size != nil {
		p.current = &sizeWaits{pool: next}
	}
}

// ranking ends the current size, and returns a line for each of the sizes with the most waiting.
func (p *poolWaits) ranking() (text string) {
	p.resize(Pool{})
	for _, size := range p.ranked {
		text += fmt.Sprintf("    %s of that %s\n", formatSeconds(size.seconds), size.pool.describePeriod(new(Event)))
	}
	return text
}
