package feed

// A recent is a ring buffer that starts small, because every lock has one.
//
// A busy server overwrites the event log within a second. Each lock's timeline and each kind of
// problem therefore has its own buffer, which unrelated events cannot overwrite (A6).
type recent[T any] struct {
	ring   []sized[T]
	oldest int // an index into ring
	len    int
	bytes  int // of all items
}

type sized[T any] struct {
	item  T
	bytes int // of the names and metadata that the item keeps in memory
}

// at returns item i, where 0 is the oldest.
func (r *recent[T]) at(i int) *sized[T] { return &r.ring[(r.oldest+i)%len(r.ring)] }

// add appends an item, after dropping the older ones that would exceed a limit.
func (r *recent[T]) add(item T, bytes, maxItems, maxBytes int) {
	r.bytes += bytes
	for r.len > 0 && (r.len == maxItems || r.bytes > maxBytes) {
		r.bytes -= r.at(0).bytes
		*r.at(0) = sized[T]{}
		r.oldest = (r.oldest + 1) % len(r.ring)
		r.len--
	}
	if r.len == len(r.ring) {
		doubled := max(1, 2*r.len)
		grown := make([]sized[T], min(doubled, maxItems))
		for i := range r.len {
			grown[i] = *r.at(i)
		}
		r.ring = grown
		r.oldest = 0
	}
	*r.at(r.len) = sized[T]{item, bytes}
	r.len++
}
