//go:build unix

package bench_test

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/durable"
)

// BenchmarkDurable is like BenchmarkCallers with a journal. The baseline, how=disk, makes two
// synchronous writes per op without an engine.
func BenchmarkDurable(b *testing.B) { journals(b, 10_000) }

func TestDurable(t *testing.T) { once(t, func(b *testing.B) { journals(b, 10) }) }

func journals(b *testing.B, locks int) {
	for _, callers := range callerCounts {
		b.Run(fmt.Sprintf("callers=%d/how=disk", callers), func(b *testing.B) { bareDisk(b, callers) })
		for _, l := range liveLevels {
			b.Run(fmt.Sprintf("callers=%d/how=%s", callers, l.name), func(b *testing.B) {
				journal, err := durable.Open(b.TempDir(), durable.Options{})
				if err != nil {
					b.Fatal(err)
				}
				cycles(b, actors.Config{Inline: l.inline, Journal: journal}, callers, locks)
				if err := journal.Close(); err != nil {
					b.Error(err)
				}
			})
		}
	}
}

func bareDisk(b *testing.B, callers int) {
	file, err := os.OpenFile(filepath.Join(b.TempDir(), "disk"), os.O_CREATE|os.O_WRONLY|unix.O_DSYNC, 0o600)
	if err != nil {
		b.Fatal(err)
	}
	defer file.Close()
	d := &disk{file: file}
	d.changed.L = &d.mu
	if err := d.write(callers); err != nil { // preallocate the largest batch
		b.Fatal(err)
	}
	b.ResetTimer()
	parallel(b, callers, 2*b.N, func(_, _ int) error { return d.commit() })
	b.StopTimer()
}

// recordSize is the number of bytes that the baseline writes per request.
const recordSize = 100

// disk implements group commit: one caller writes the records of all waiting callers.
type disk struct {
	file *os.File

	mu              sync.Mutex
	changed         sync.Cond
	queued, written int // records
	busy            bool
}

// commit returns once one more record is on disk.
func (d *disk) commit() (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.queued++
	for target := d.queued; d.written < target; {
		if d.busy {
			d.changed.Wait()
			continue
		}
		d.busy = true
		from, to := d.written, d.queued
		d.mu.Unlock()
		err = d.write(to - from)
		d.mu.Lock()
		d.busy, d.written = false, to
		d.changed.Broadcast()
	}
	return err
}

func (d *disk) write(records int) error {
	_, err := d.file.WriteAt(make([]byte, records*recordSize), 0)
	return err
}
