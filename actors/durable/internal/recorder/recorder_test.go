package recorder

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors/durable/internal/filetest"
	"github.com/leasekeeper/lkactor/sequencer/history"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// tempDir is like t.TempDir, but prefers a file system on which syncs cost nothing.
func tempDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "lkactor-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// open returns a recorder without size limits. Any warning fails the test.
func open(t testing.TB, dir string) *Recorder {
	warn := func(message string, args ...any) { t.Error("warning:", message, args) }
	return Open(dir, Config{Cluster: "test", FileBytes: 1 << 40, TotalBytes: 1 << 50, Warn: warn})
}

// warnings collects the warnings of a recorder.
type warnings struct {
	mu   sync.Mutex
	text string
}

func (w *warnings) add(message string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.text += fmt.Sprintln(message, args)
}

func (w *warnings) want(t *testing.T, part string) {
	t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if !strings.Contains(w.text, part) {
		t.Errorf("the warnings are %q, want one about %q", w.text, part)
	}
}

func openWithWarnings(dir string) (*Recorder, *warnings) {
	w := new(warnings)
	return Open(dir, Config{Cluster: "test", FileBytes: 1 << 40, TotalBytes: 1 << 50, Warn: w.add}), w
}

// proposal returns the commands first to last. Each is a tick whose time is its number.
func proposal(first, last uint64) *pb.Proposal {
	p := &pb.Proposal{Applied: first - 1}
	for n := first; n <= last; n++ {
		tick := &pb.Command_Tick_{Tick: &pb.Command_Tick{}}
		p.Commands = append(p.Commands, &pb.Command{Time: int64(n), Kind: tick})
	}
	return p
}

func writeStart(w io.Writer, applied uint64) error {
	m := machine.NewLive()
	for _, cmd := range proposal(1, applied).Commands {
		m.Apply(cmd)
	}
	return history.WriteStart(w, "test", m.Snapshot())
}

func record(t testing.TB, r *Recorder, first, last uint64) {
	t.Helper()
	p := proposal(first, last)
	if r.NeedsFile(p) {
		r.StartFile(p.Applied, func(w io.Writer) error { return writeStart(w, p.Applied) }, func() {})
	}
	r.Append(p)
}

// run opens dir, records the commands first to last, and closes it.
func run(t *testing.T, dir string, first, last uint64) {
	t.Helper()
	r := open(t, dir)
	record(t, r, first, last)
	r.Close()
}

// wantFiles checks that the files, in name order, hold exactly the given ranges of commands.
func wantFiles(t *testing.T, dir string, want ...string) {
	t.Helper()
	var got []string
	names, _ := history.List(dir)
	for _, name := range names {
		path := filepath.Join(dir, name)
		data, err := os.ReadFile(path)
		must(t, err)
		r, m, err := history.NewReader(bytes.NewReader(data), path)
		must(t, err)
		last := m.Stats().Applied
		for cmd, err := r.Next(); err != io.EOF; cmd, err = r.Next() {
			must(t, err)
			last++
			if uint64(cmd.Time) != last {
				t.Fatalf("%s:%d has command %d, want %d", path, r.Line(), cmd.Time, last)
			}
		}
		got = append(got, fmt.Sprintf("%d-%d", m.Stats().Applied+1, last))
	}
	if !slices.Equal(got, want) {
		t.Fatalf("files = %v, want %v", got, want)
	}
}

func TestGapsAndReplays(t *testing.T) {
	dir := tempDir(t)
	run(t, dir, 1, 3)
	run(t, dir, 1, 5)
	run(t, dir, 6, 7)
	run(t, dir, 9, 10)
	r := open(t, dir)
	record(t, r, 2, 11) // as after falling back to an older snapshot
	record(t, r, 100, 101)
	r.Close()
	wantFiles(t, dir, "1-7", "9-11", "100-101")
}

func TestPowerFailureAtEveryByte(t *testing.T) {
	r := open(t, tempDir(t))
	record(t, r, 1, 2)
	r.Sync()
	synced := position{File: history.FileName(1), Applied: 2}
	synced.Offset = fileSize(filepath.Join(r.dir, synced.File))
	record(t, r, 3, 5)
	r.Close()
	path := filepath.Join(r.dir, synced.File)
	data, err := os.ReadFile(path)
	must(t, err)

	for i := int(synced.Offset); i < len(data); i++ {
		hole := bytes.Clone(data)
		hole[i] = 0
		for _, torn := range [][]byte{data[:i], hole} {
			for _, checkpoint := range []position{synced, {}} {
				must(t, os.WriteFile(path, torn, 0o600))
				must(t, r.writeCheckpoint(checkpoint))
				open(t, r.dir).Close()
				intactLines := bytes.Count(data[synced.Offset:i], []byte("\n"))
				wantFiles(t, r.dir, fmt.Sprint("1-", 2+intactLines))
				run(t, r.dir, 3, 6)
				wantFiles(t, r.dir, "1-6")
			}
		}
	}
}

// stall starts a file whose snapshot cannot be written until the returned function is called.
func stall(r *Recorder, applied uint64) (proceed func()) {
	stalled := make(chan struct{})
	r.StartFile(applied, func(w io.Writer) error {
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

		p := proposal(2, 30)
		for _, cmd := range p.Commands {
			cmd.User = strings.Repeat("x", maxPendingBytes/16)
		}
		r.Append(p)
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

func TestCloseDoesNotWaitForAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := openWithWarnings(tempDir(t))
		proceed := stall(r, 0)
		defer proceed()
		r.Close()
	})
}

func TestErrorLeavesAGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, warnings := openWithWarnings(tempDir(t))
		defer r.Close()
		r.StartFile(0, func(io.Writer) error { return io.ErrShortWrite }, func() {})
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

func TestHistoryLeavesRoomForTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const total = 40_000
		var used atomic.Int64 // by others
		free := func(dir string) int64 {
			n := total - used.Load()
			names, _ := history.List(dir)
			for _, name := range names {
				n -= fileSize(filepath.Join(dir, name))
			}
			return n
		}
		var warnings warnings
		r := Open(tempDir(t), Config{
			FileBytes:  2000,
			TotalBytes: 1 << 30,
			Warn:       warnings.add,
			diskSpace:  func(dir string) (int64, int64) { return free(dir), total },
		})
		defer r.Close()
		used.Store(25_000)
		for n := uint64(50); n <= 2000; n += 50 {
			record(t, r, n-49, n)
			synctest.Wait()
			if free(r.dir) < total/4 {
				t.Fatalf("only %d bytes are free", free(r.dir))
			}
		}
		warnings.want(t, "deleted old history files")
		if r.Dropped() > 0 {
			t.Errorf("dropped %d commands although there were old files", r.Dropped())
		}

		used.Store(35_000)
		record(t, r, 2001, 2010)
		synctest.Wait()
		warnings.want(t, "is almost full]")
	})
}

func TestDeletedFiles(t *testing.T) {
	dir := tempDir(t)
	run(t, dir, 1, 3)
	checkpointPath := filepath.Join(dir, checkpointFile)
	must(t, os.Remove(checkpointPath))
	run(t, dir, 2, 4)
	wantFiles(t, dir, "1-4")
	firstFile := filepath.Join(dir, history.FileName(1))
	must(t, os.Remove(firstFile))
	run(t, dir, 3, 5)
	wantFiles(t, dir, "3-5")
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
			firstFile := filepath.Join(r.dir, history.FileName(1))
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
	r.StartFile(0, func(io.Writer) error { return os.RemoveAll(r.dir) }, func() {})
	r.Append(proposal(1, 2))
	r.Sync()
	record(t, r, 3, 4)
	r.Close()
	wantFiles(t, r.dir, "3-4")
}

func TestRotationAndRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := tempDir(t)
		for _, last := range []uint64{500, 1000} { // the second run starts with a replay
			r := Open(dir, Config{Cluster: "test", FileBytes: 2000, TotalBytes: 3200})
			for n := uint64(50); n <= last; n += 50 {
				record(t, r, n-49, n) // about 1,250 bytes, or 170 once they are compressed
				synctest.Wait()
			}
			r.Close()
		}
		wantFiles(t, dir, "601-700", "701-800", "801-900", "901-1000")
		if plain, _ := filepath.Glob(filepath.Join(dir, "*.ndjson")); len(plain) != 1 {
			t.Errorf("the uncompressed files are %v, want only the newest", plain)
		}
	})
}

func TestReplayBeginsNoFileBeforeTheNewest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := tempDir(t)
		replay := func(fileBytes int64) {
			r := Open(dir, Config{Cluster: "test", FileBytes: fileBytes, TotalBytes: 1 << 30})
			defer r.Close()
			for n := uint64(50); n <= 300; n += 50 {
				record(t, r, n-49, n)
				synctest.Wait()
			}
		}
		replay(2000)
		lastFile := filepath.Join(dir, history.FileName(201))
		must(t, os.Remove(lastFile))
		replay(1 << 20)
		wantFiles(t, dir, "1-100", "101-300")
	})
}

func TestLargeFileEndsAfterAnHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := open(t, tempDir(t))
		record(t, r, 1, 1)
		time.Sleep(maxFileAge)
		for _, span := range [][2]uint64{{2, 2}, {3, 3}, {4, 50_000}, {50_001, 50_001}} {
			record(t, r, span[0], span[1])
			synctest.Wait()
		}
		r.Close()
		wantFiles(t, r.dir, "1-50000", "50001-50001")
	})
}

func TestUnreadableFileIsLeftBehind(t *testing.T) {
	dir := tempDir(t)
	run(t, dir, 1, 3)
	firstFile := filepath.Join(dir, history.FileName(1))
	must(t, os.Truncate(firstFile, 40))
	r, warnings := openWithWarnings(dir)
	warnings.want(t, history.FileName(1))
	record(t, r, 1, 4)
	r.Close()
	wantFiles(t, dir, "1-4")
}

func TestFileInAnOldFormatIsNotContinued(t *testing.T) {
	dir := tempDir(t)
	run(t, dir, 1, 3)
	oldFile := filepath.Join(dir, history.FileName(1))
	data, err := os.ReadFile(oldFile)
	must(t, err)
	old := bytes.Replace(data, []byte(`"lkactor":3`), []byte(`"lkactor":2`), 1)
	must(t, os.WriteFile(oldFile, old, 0o600))

	r, warnings := openWithWarnings(dir)
	warnings.want(t, history.FileName(1)+":1: unsupported history format 2")
	record(t, r, 4, 5)
	r.Close()

	// The recorder may have compressed the old file by now.
	kept, err := filepath.Glob(oldFile + "*")
	must(t, err)
	if len(kept) == 0 {
		t.Error("the old file was deleted")
	}
	for _, path := range kept {
		must(t, os.Remove(path))
	}
	wantFiles(t, dir, "4-5")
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
		r.StartFile(0, func(w io.Writer) error { return writeStart(w, 0) }, done)
		r.StartFile(1, func(io.Writer) error { return io.ErrShortWrite }, done)
		proceed := stall(r, 2)
		r.StartFile(3, func(w io.Writer) error { return writeStart(w, 3) }, done) // never written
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

func TestFileGrowsToTwiceItsSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := Open(tempDir(t), Config{FileBytes: 1, TotalBytes: 1 << 30})
		defer r.Close()
		var start bytes.Buffer
		must(t, writeStart(&start, 0))
		for n := uint64(1); n < 100; n++ {
			record(t, r, n, n)
			synctest.Wait()
			size := fileSize(filepath.Join(r.dir, history.FileName(1)))
			full := r.NeedsFile(proposal(n+1, n+1))
			if full != (size >= 2*int64(start.Len())) {
				t.Fatalf("full is %v at %d bytes, after a snapshot of %d", full, size, start.Len())
			}
			if full {
				return
			}
		}
		t.Error("the file never became full")
	})
}

func TestNewestFileIsNeverDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var free atomic.Int64
		free.Store(1 << 20)
		var warnings warnings
		r := Open(tempDir(t), Config{
			FileBytes:  1 << 20,
			TotalBytes: 1,
			Warn:       warnings.add,
			diskSpace:  func(string) (int64, int64) { return free.Load(), 1 << 20 },
		})
		defer r.Close()
		record(t, r, 1, 2)
		synctest.Wait()
		record(t, r, 5, 6)
		synctest.Wait()
		free.Store(0)
		record(t, r, 7, 7)
		synctest.Wait()
		wantFiles(t, r.dir, "5-6")
	})
}

func TestLargeDiskKeepsAFixedReserve(t *testing.T) {
	dir := tempDir(t)
	for _, n := range []uint64{10, 20, 30} {
		writeErr := os.WriteFile(filepath.Join(dir, history.FileName(n)), nil, 0o600)
		must(t, writeErr)
	}
	r := &Recorder{dir: dir}
	r.config.Warn = new(warnings).add
	r.config.diskSpace = func(string) (free, total int64) {
		return maxReserveBytes + 100*int64(3-len(r.list())), 1 << 40 // each file has 100 bytes
	}
	must(t, r.makeRoom(100, ""))
	if want := []string{history.FileName(20), history.FileName(30)}; !slices.Equal(r.list(), want) {
		t.Errorf("files = %v, want %v", r.list(), want)
	}
}

func TestFileTruncatedBetweenRuns(t *testing.T) {
	dir := tempDir(t)
	path := filepath.Join(dir, history.FileName(1))
	run(t, dir, 1, 3)
	size := fileSize(path)
	run(t, dir, 4, 5)
	must(t, os.Truncate(path, size)) // the checkpoint is now beyond the end
	run(t, dir, 1, 6)
	wantFiles(t, dir, "1-6")

	must(t, os.Truncate(path, 0))
	run(t, dir, 7, 8)
	wantFiles(t, dir, "7-8")
}

// After a crash, the checkpoint may still describe the previous file.
func TestCheckpointOfAnotherFileIsIgnored(t *testing.T) {
	dir := tempDir(t)
	path := filepath.Join(dir, checkpointFile)
	run(t, dir, 1, 3)
	old, err := os.ReadFile(path)
	must(t, err)
	run(t, dir, 11, 30)
	must(t, os.WriteFile(path, old, 0o600))
	r := open(t, dir)
	record(t, r, 31, 31)
	r.Close()
	archived, err := filepath.Glob(filepath.Join(dir, history.FileName(1)+"*"))
	must(t, err)
	for _, path := range archived { // Close may have interrupted its compression
		must(t, os.Remove(path))
	}
	wantFiles(t, dir, "11-31")
}

func TestWriterSyncs(t *testing.T) {
	start := &fileStart{write: func(w io.Writer) error { return writeStart(w, 0) }}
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
		w := &writer{Recorder: &Recorder{dir: tempDir(t)}, file: filetest.Unsyncable(t)}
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
