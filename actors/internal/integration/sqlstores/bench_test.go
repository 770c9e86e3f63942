//go:build integration

package sqlstores

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/filefence"
)

// batchSize is the number of writes that each writer makes per iteration.
const batchSize = 10

// A writeFunc makes a writer's nth write.
type writeFunc func(writer, n int) error

// compare measures how much longer a fenced write takes than a plain one.
func compare(b *testing.B, writers int, plain, fenced writeFunc) {
	compareAs(b, writers, "plain/s", plain, "fenced/s", fenced)
}

// compareAs is like compare, but names the two rates. It alternates between short batches of each
// write, so that background load affects both alike, and reports the medians.
func compareAs(b *testing.B, writers int, plainUnit string, plain writeFunc, fencedUnit string, fenced writeFunc) {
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
	b.ReportMetric(median(plainRates), plainUnit)
	b.ReportMetric(median(fencedRates), fencedUnit)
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

// BenchmarkCommit compares Ledger.Commit, each time for a new value, with the Guard of
// BenchmarkGuard. For a server, it also reports the round trips of each, including the one write.
func BenchmarkCommit(b *testing.B) {
	writes := func(h *harness) (guard, commit writeFunc) {
		l := h.ledger()
		row := func(writer, n int) string { return fmt.Sprint(h.table, "/", writer, "/", n%8) }
		put := func(writer, n int) callback { return h.put(row(writer, n), fmt.Sprint(n)) }
		guard = func(writer, n int) error {
			return h.fence.Guard(h.Context(), row(writer, n), 1, put(writer, n))
		}
		commit = func(writer, n int) error {
			tokens := map[string]fence.Token{row(writer, n): 1}
			ran, err := l.Commit(h.Context(), row(writer, n), fmt.Sprint(n), tokens, put(writer, n))
			if err == nil && !ran {
				return errors.New("the work was skipped")
			}
			return err
		}
		return guard, commit
	}
	for _, backend := range mainBackends {
		b.Run(backend.name, func(b *testing.B) {
			h := newHarness(b, backend)
			guard, commit := writes(h)
			if backend.server == nil {
				compareAs(b, 1, "guard/s", guard, "commit/s", commit) // SQLite serializes writers
				return
			}
			compareAs(b, 8, "guard/s", guard, "commit/s", commit)

			var trips atomic.Int64
			p := h.startProxy(dropRequest, func(request []byte) bool {
				// MySQL does not respond to COM_STMT_CLOSE.
				if h.driver != "mysql" || len(request) != 9 || request[4] != 0x19 {
					trips.Add(1)
				}
				return false
			})
			guard, commit = writes(h.connect(p.addr()))
			for unit, write := range map[string]writeFunc{"guard-trips": guard, "commit-trips": commit} {
				h.check(write(8, 0)) // creates the scope's row and prepares the statements
				trips.Store(0)
				h.check(write(8, 8))
				b.ReportMetric(float64(trips.Load()), unit)
			}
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
