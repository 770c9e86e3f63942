package timeline

import (
	"fmt"
	"math"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
)

// This file draws the sizes of pools. Each size is a bar that lasts until the next resize, or until
// a gap in the history, after which the size is unknown.

// TrackSizes records which size is in force for each pool. The caller must pass it all events up to
// the end of the time range, even those that it does not pass to [Chart.Add], because a size
// affects the jobs that come after it. A size is drawn only if the chart shows its lock anyway.
func (c *Chart) TrackSizes(e *trace.Event) {
	switch {
	case e.Kind == trace.Gap:
		for lock := range c.sizes {
			c.endSize(lock, e)
		}
	case e.IsResize():
		c.endSize(e.Lock, e)
	}
	if e.Kind != trace.SizeSet || e.Size == nil {
		return
	}
	if c.sizes == nil {
		c.sizes = make(map[string][]*bar)
	}
	b := &bar{Label: sizeLabel(e), Size: true, From: e.At.Seconds(), To: math.Inf(1), Events: []string{describe(e)}}
	c.sizes[e.Lock] = append(c.sizes[e.Lock], b)
}

func (c *Chart) endSize(lock string, e *trace.Event) {
	bars := c.sizes[lock]
	if len(bars) == 0 {
		return
	}
	if last := bars[len(bars)-1]; math.IsInf(last.To, 1) {
		last.To = e.At.Seconds()
		last.Events = append(last.Events, describe(e))
	}
}

// sizeBars returns the bars for the sizes of a lock that overlap the period of out.
func (c *Chart) sizeBars(lock string, out *layout) (bars []*bar) {
	for _, b := range c.sizes[lock] {
		if b.To > out.From && b.From < out.To {
			b.To = min(b.To, out.To)
			bars = append(bars, b)
		}
	}
	return bars
}

func sizeLabel(e *trace.Event) string {
	switch {
	case e.Size == nil:
		return "size removed"
	case e.IsPaused():
		return "paused"
	}
	return fmt.Sprintf("size %d", *e.Size)
}
