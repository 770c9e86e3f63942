package unsupported

import (
	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/internal/opaque"
)

// Progress returns how many bytes of src a publisher has read so far, and its total size.
func Progress(src *fence.Source) (read, total int64) { return opaque.Open(src).Progress() }
