// Package logtest supports lkactor's own tests by collecting their log output. The package is
// plumbing, with no compatibility promise.
package logtest

import (
	"strings"
	"sync"
)

// A Buffer collects a log or the output of a process. The zero value is empty. It is safe for
// concurrent use.
type Buffer struct {
	mu   sync.Mutex
	text strings.Builder
}

// Write appends data. It never fails.
func (b *Buffer) Write(data []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(data)
}

// String returns everything that has been written so far.
func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}
