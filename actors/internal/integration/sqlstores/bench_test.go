//go:build integration

package sqlstores

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/leasekeeper/lkactor/actors/fence/filefence"
)

// batchSize is the number of writes that each writer makes per iteration.
const batchSize = 10

// A writeFunc makes a writer's nth write.
type writeFunc func(writer, n int) error

// compare measures how much longer a fenced write takes than a plain one. It alternates between
// short batches of each, so that background load affects both alike, and reports the medians.
func compare(b *testing.B, writers int, plain, fenced writeFunc) {
	batches := 0
	rate := func(write writeFunc) float64 {
		batches++
		var group errgroup.Group
		start := time.Now()
		for writer := range writers {
			group.Go(func() (err error) {
				for n := range batchSize {
					writeErr := write(writer, batches*batchSize+n)
					err = errors.Join(err, writeErr)
				}
				return err
			})
		}
		if err := group.Wait(); err != nil {
			b.Fatal(err)
		}
		return float64(writers*batchSize) / time.Since(start).Seconds()
	}
	rate(plain) // opens connections and creates rows
	rate(fenced)

	var plainRates, fencedRates, overheads []float64
	for b.Loop() {
		var plainRate, fencedRate float64
		if len(overheads)%2 == 0 {
			plainRate = rate(plain)
			fencedRate = rate(fenced)
		} else {
			fencedRate = rate(fenced)
			plainRate = rate(plain)
		}
		plainRates = append(plainRates, plainRate)
		fencedRates = append(fencedRates, fencedRate)
		overheads = append(overheads, plainRate/fencedRate-1)
	}
	b.ReportMetric(0, "ns/op") // it would mix both kinds of write
	b.ReportMetric(median(plainRates), "plain/s")
	b.ReportMetric(median(fencedRates), "fenced/s")
	b.ReportMetric(100*median(overheads), "%overhead")
}

func median(values []float64) float64 {
	slices.Sort(values)
	return values[len(values)/2]
}

// BenchmarkGuard compares Guard with a plain transaction that updates one row. Each writer has
// eight rows, and each row is a scope.
func BenchmarkGuard(b *testing.B) {
	for _, backend := range mainBackends {
		b.Run(backend.name, func(b *testing.B) {
			h := newHarness(b, backend)
			writers := 8
			if backend.server == nil {
				writers = 1 // SQLite serializes writers
			}
			row := func(writer, n int) string { return fmt.Sprint(h.table, "/", writer, "/", n%8) }
			put := func(writer, n int) callback { return h.put(row(writer, n), fmt.Sprint(n)) }
			plain := func(writer, n int) error {
				tx, err := h.db.BeginTx(b.Context(), nil)
				if err != nil {
					return err
				}
				err = put(writer, n)(tx)
				commitErr := tx.Commit()
				return errors.Join(err, commitErr)
			}
			fenced := func(writer, n int) error {
				return h.fence.Guard(b.Context(), row(writer, n), 1, put(writer, n))
			}
			compare(b, writers, plain, fenced)
		})
	}
}

// BenchmarkFile compares filefence with writing, syncing and renaming a file of 64 KiB.
func BenchmarkFile(b *testing.B) {
	root := b.TempDir()
	data := make([]byte, 64<<10)
	write := func(f *os.File) error {
		_, err := f.Write(data)
		return err
	}
	p := filefence.New(root)
	plain := func(int, int) error {
		f, err := os.Create(filepath.Join(root, "temp"))
		if err != nil {
			return err
		}
		writeErr := write(f)
		syncErr := f.Sync()
		closeErr := f.Close()
		if err := errors.Join(writeErr, syncErr, closeErr); err != nil {
			return err
		}
		if err := os.Rename(f.Name(), filepath.Join(root, "plain")); err != nil {
			return err
		}
		dir, err := os.Open(root)
		if err != nil {
			return err
		}
		syncErr = dir.Sync()
		return errors.Join(syncErr, dir.Close())
	}
	fenced := func(int, int) error { return p.File(b.Context(), "s", 1, "fenced", write) }
	compare(b, 1, plain, fenced)
}
