package recorder

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors/durable/internal/filetest"
)

// stall starts a file whose snapshot cannot be written until the returned function is called.
func stall(r *Recorder, applied uint64) (proceed func()) {
	stalled := make(chan struct{})
	r.StartFile(mark(applied), func(w io.Writer) error {
		<-stalled
		return writeStart(w, applied)
	}, func() {})
	return func() { close(stalled) }
}

func TestOnlySyncWaitsForNewFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := open(t, tempDir(t))
		defer r.Close()
		proceed := stall(r, 4)
		record(t, r, 5, 6)
		synced := make(chan bool, 1)
		go func() { synced <- r.Sync() }()
		synctest.Wait()
		if len(synced) > 0 {
			t.Error("Sync returned before the file existed")
		}

		crashed := tempDir(t)
		err := os.CopyFS(crashed, os.DirFS(r.dir))
		must(t, err)
		wantFiles(t, crashed)
		run(t, crashed, 5, 7)
		wantFiles(t, crashed, "5-7")

		proceed()
		<-synced
		wantFiles(t, r.dir, "5-6")
	})
}

func TestStallLeavesAGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, warnings := openWithWarnings(tempDir(t))
		defer r.Close()
		proceed := stall(r, 0)
		record(t, r, 1, 1)
		if r.Sync() {
			t.Error("Sync succeeded during a stall")
		}
		warnings.want(t, "stalled")

		synctest.Wait()
		time.Sleep(stallTimeout + 1)
		for n := uint64(2); n <= 30; n++ {
			large := events(n, n)
			large[0].User = strings.Repeat("x", maxPendingBytes/16)
			r.Append(proposal(n, n), large)
		}
		time.Sleep(retryDelay)
		record(t, r, 31, 31)
		warnings.want(t, "gap")

		proceed()
		synctest.Wait()
		record(t, r, 32, 33)
		synctest.Wait()
		wantFiles(t, r.dir, "1-17", "32-33")
		if r.Dropped() != 14 {
			t.Errorf("dropped %d commands, want 14", r.Dropped())
		}
	})
}

func TestBurstLeavesNoGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := openWithWarnings(tempDir(t))
		defer r.Close()
		proceed := stall(r, 0)
		for n := uint64(1); n <= 3; n++ {
			large := events(n, n)
			large[0].User = strings.Repeat("x", maxPendingBytes/2)
			r.Append(proposal(n, n), large)
		}
		proceed()
		synctest.Wait()
		wantFiles(t, r.dir, "1-3")
	})
}

func TestRecordingNamesOnlyAFileThatHasEverything(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := openWithWarnings(tempDir(t))
		defer r.Close()
		record(t, r, 1, 3)
		name := r.Recording(3)
		if checkpoint, _ := os.ReadFile(filepath.Join(r.dir, checkpointFile)); strings.Contains(string(checkpoint), name) {
			t.Errorf("Recording(3) = %q, and has synced the history: %s", name, checkpoint)
		}
		if got := r.Recording(5000); got != "" { // as after installing a snapshot
			t.Errorf("Recording(5000) = %q", got)
		}
		path := filepath.Join(r.dir, name)
		if err := os.Truncate(path, fileSize(path)-1); err != nil {
			t.Fatal(err)
		}
		if got := r.Recording(3); got != "" {
			t.Errorf("Recording(3) = %q, which has been truncated", got)
		}
	})
}

func TestCloseDoesNotWaitForAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := openWithWarnings(tempDir(t))
		proceed := stall(r, 0)
		r.Close()
		proceed()
		r.workers.Wait() // the abandoned write must end before the directory is removed
	})
}

func TestErrorLeavesAGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, warnings := openWithWarnings(tempDir(t))
		defer r.Close()
		r.StartFile(mark(0), func(io.Writer) error { return io.ErrShortWrite }, func() {})
		record(t, r, 1, 2)
		synctest.Wait()
		warnings.want(t, io.ErrShortWrite.Error())
		time.Sleep(retryDelay - 1)
		record(t, r, 3, 3)
		time.Sleep(time.Nanosecond)
		record(t, r, 4, 5)
		synctest.Wait()
		wantFiles(t, r.dir, "4-5")
		if r.Dropped() != 3 {
			t.Errorf("dropped %d commands, want 3", r.Dropped())
		}
	})
}

func TestFilesDeletedWhileRecording(t *testing.T) {
	removals := map[string]func(path string) error{
		"file":      os.Remove,
		"directory": func(path string) error { return os.RemoveAll(filepath.Dir(path)) },
		"content":   func(path string) error { return os.Truncate(path, 0) },
	}
	for name, remove := range removals {
		t.Run(name, func(t *testing.T) {
			r := open(t, tempDir(t))
			record(t, r, 1, 2)
			r.Sync()
			firstFile := filepath.Join(r.dir, fileName(1))
			must(t, remove(firstFile))
			record(t, r, 3, 3) // finds the file deleted
			r.Sync()
			record(t, r, 4, 5)
			r.Close()
			run(t, r.dir, 1, 6)
			wantFiles(t, r.dir, "4-6")
		})
	}
}

func TestDirectoryDeletedWhileStartingFile(t *testing.T) {
	r := open(t, tempDir(t))
	r.StartFile(mark(0), func(io.Writer) error { return os.RemoveAll(r.dir) }, func() {})
	r.Append(proposal(1, 2), events(1, 2))
	r.Sync()
	record(t, r, 3, 4)
	r.Close()
	wantFiles(t, r.dir, "3-4")
}

func TestSyncDuringAppend(t *testing.T) {
	r := open(t, tempDir(t))
	var syncs sync.WaitGroup
	for n := range uint64(200) {
		syncs.Go(func() { r.Sync() })
		if n%100 != 0 {
			record(t, r, n, n)
		}
	}
	syncs.Wait()
	r.Close()
	wantFiles(t, r.dir, "1-99", "101-199")
}

// Each waiting file keeps a snapshot open, which slows the engine down.
func TestFewFilesWaitForTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := open(t, tempDir(t))
		proceed := stall(r, 0)
		record(t, r, 1, 1)
		synctest.Wait()
		for n := uint64(10); n <= 60; n += 10 { // each follows a gap
			record(t, r, n, n)
		}
		proceed()
		synctest.Wait()
		record(t, r, 61, 61)
		r.Close()
		wantFiles(t, r.dir, "1-1", "10-10", "20-20", "30-30", "61-61")
		if r.Dropped() != 3 {
			t.Errorf("dropped %d commands, want 3", r.Dropped())
		}
	})
}

func TestEverySnapshotIsReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := openWithWarnings(tempDir(t))
		var released atomic.Int64
		done := func() { released.Add(1) }
		r.StartFile(mark(0), func(w io.Writer) error { return writeStart(w, 0) }, done)
		r.StartFile(mark(1), func(io.Writer) error { return io.ErrShortWrite }, done)
		proceed := stall(r, 2)
		r.StartFile(mark(3), func(w io.Writer) error { return writeStart(w, 3) }, done) // never written
		r.Close()
		proceed()
		synctest.Wait()
		if n := released.Load(); n != 3 {
			t.Errorf("released %d snapshots, want 3", n)
		}
	})
}

func TestSyncWaitsForLaterFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := open(t, tempDir(t))
		defer r.Close()
		first := stall(r, 0)
		synctest.Wait()
		record(t, r, 1, 1)
		second := stall(r, 4)
		synced := make(chan bool, 1)
		go func() { synced <- r.Sync() }()
		synctest.Wait()
		first()
		synctest.Wait()
		if len(synced) > 0 {
			t.Error("Sync returned before the second file existed")
		}
		second()
	})
}

func TestAppendWarnsOnlyDuringAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, warnings := openWithWarnings(tempDir(t))
		defer r.Close()
		record(t, r, 1, 1)
		time.Sleep(2 * stallTimeout)
		proceed := stall(r, 1)
		defer proceed()
		record(t, r, 2, 2)
		time.Sleep(stallTimeout)
		record(t, r, 3, 3)
		if warnings.text != "" {
			t.Errorf("got the warnings %q too early", warnings.text)
		}
		time.Sleep(time.Second)
		record(t, r, 4, 4)
		warnings.want(t, "stalled")
	})
}

func TestRecordingNamesTheFileWithTheLatestCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := openWithWarnings(tempDir(t))
		want := func(when, name string) {
			t.Helper()
			if got := r.Recording(0); got != name {
				t.Errorf("%s: Recording() = %q, want %q", when, got, name)
			}
		}
		want("before the first command", "")
		record(t, r, 1, 2)
		want("in the first file", fileName(1))
		wantFiles(t, r.dir, "1-2")

		proceed := stall(r, 2)
		record(t, r, 3, 3)
		want("during a stall", "")
		proceed()
		want("after a stall", fileName(3))

		r.StartFile(mark(3), func(io.Writer) error { return io.ErrShortWrite }, func() {})
		record(t, r, 4, 4)
		want("during a gap", "")
		time.Sleep(retryDelay)
		record(t, r, 5, 5)
		r.Close()

		r = open(t, r.dir)
		defer r.Close()
		want("after a restart", fileName(5))
	})
}

func TestWriterSyncs(t *testing.T) {
	start := &fileStart{mark: mark(1), write: func(w io.Writer) error { return writeStart(w, 0) }}
	for name, do := range map[string]func(*writer) error{
		"before a checkpoint":  (*writer).checkpoint,
		"before the next file": func(w *writer) error { return w.create(start) },
		"a new file": func(w *writer) error {
			must(t, os.Symlink(os.DevNull, filepath.Join(w.dir, tmpFile)))
			return replace(filepath.Join(w.dir, "new"), tmpFile, start.write)
		},
		"after syncBytes": func(w *writer) error {
			must(t, w.write(make([]byte, syncBytes-1), 1))
			w.end.Offset = 0 // the file does not grow
			return w.write([]byte("\n"), 1)
		},
	} {
		w := &writer{Recorder: &Recorder{dir: t.TempDir()}, file: filetest.Unsyncable(t)}
		w.config.diskSpace = func(string) (free, total int64) { return 1 << 40, 1 << 40 }
		if err := do(w); err == nil || !strings.HasPrefix(err.Error(), "sync ") {
			t.Errorf("%s: got %v, want a sync", name, err)
		}
	}
}

func BenchmarkAppend(b *testing.B) {
	r := open(b, b.TempDir())
	for n := uint64(1); b.Loop(); n++ {
		record(b, r, n, n)
	}
	r.Close()
}

func TestFewEventsWaitBrieflyForMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := open(t, t.TempDir())
		defer r.Close()
		hasPending := func() bool {
			synctest.Wait()
			r.mu.Lock()
			defer r.mu.Unlock()
			return r.pendingBytes > 0
		}
		record(t, r, 1, 1) // begins the file, which wakes the writer
		synctest.Wait()
		for command := uint64(2); command < 5; command++ {
			record(t, r, command, command)
			waited := hasPending()
			time.Sleep(writeDelay)
			if !waited || hasPending() {
				t.Errorf("command %d: waited = %t, and pending afterwards = %t", command, waited, hasPending())
			}
		}
	})
}

func TestReplacedDirectoryIsLeftAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := tempDir(t)
		r, warned := openWithWarnings(dir)
		record(t, r, 1, 2)
		r.Sync()
		record(t, r, 5, 6)
		r.Sync()
		synctest.Wait()

		r.config.CheckDir = func() error { return errors.New("it was moved") }
		r.config.TotalBytes = 1
		wake(r.finished)   // This would delete the first file,
		record(t, r, 7, 8) // extend the second,
		r.Sync()
		time.Sleep(retryDelay)
		record(t, r, 9, 10) // and create a third.
		r.Close()
		warned.want(t, "it was moved")
		wantFiles(t, dir, "1-2", "5-6")
	})
}
