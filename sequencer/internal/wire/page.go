package wire

import (
	"cmp"

	"google.golang.org/protobuf/proto"
)

const (
	// MaxSummaryItems is the number of holders, waiters or leases that a response lists, unless it
	// is about that one lock or session (A3).
	MaxSummaryItems = 10

	// MaxPageItems is the number of items that fill a page.
	MaxPageItems = 1000
	// MaxPageBytes is the size at which a page is full. Its last item may exceed it.
	MaxPageBytes = 512 << 10

	// ExaminedItemBytes is the cost of a lease, holder or problem that a query examines, even if
	// the response omits it. The cost of a query is measured in response bytes that would take as
	// long to produce.
	ExaminedItemBytes = 64
)

// A Page collects the items of a list response.
type Page[T proto.Message] struct {
	MaxItems uint32 // zero means MaxPageItems, which also caps it
	MaxBytes int    // zero means MaxPageBytes
	Items    []T
	Bytes    int
}

// Add appends an item.
func (p *Page[T]) Add(item T) {
	p.Items = append(p.Items, item)
	p.Bytes += proto.Size(item)
}

// Full reports whether the page has reached one of its limits.
func (p *Page[T]) Full() bool {
	maxItems := min(cmp.Or(p.MaxItems, MaxPageItems), MaxPageItems)
	maxBytes := cmp.Or(p.MaxBytes, MaxPageBytes)
	return len(p.Items) >= int(maxItems) || p.Bytes >= maxBytes
}
