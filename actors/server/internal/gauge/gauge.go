// Package gauge counts what is in use against a limit.
package gauge

import "sync/atomic"

// A Gauge is a count that is safe for concurrent use. Its zero value is 0.
type Gauge struct{ n atomic.Int64 }

// Load returns the count.
func (g *Gauge) Load() int { return int(g.n.Load()) }

// Add adds n, which may be negative.
func (g *Gauge) Add(n int) { g.n.Add(int64(n)) }

// TryAdd adds n and returns true, unless the count has already reached limit.
func (g *Gauge) TryAdd(n, limit int) bool {
	for old := g.n.Load(); old < int64(limit); old = g.n.Load() {
		if g.n.CompareAndSwap(old, old+int64(n)) {
			return true
		}
	}
	return false
}
