package recorder

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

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

var noLimits = Limits{FileBytes: 1 << 40, TotalBytes: 1 << 50}

func open(t testing.TB, dir string) *Recorder {
	t.Helper()
	r, err := Open(dir, noLimits)
	must(t, err)
	return r
}

// proposal returns the commands first to last. Each is a tick whose time is its number.
func proposal(first, last uint64) *pb.Proposal {
	p := &pb.Proposal{Applied: first - 1}
	for n := first; n <= last; n++ {
		p.Commands = append(p.Commands, &pb.Command{Time: int64(n), Kind: &pb.Command_Tick_{Tick: &pb.Command_Tick{}}})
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
	must(t, r.Append(p))
}

// run opens dir, records the commands first to last, and closes it.
func run(t *testing.T, dir string, first, last uint64) {
	t.Helper()
	r := open(t, dir)
	record(t, r, first, last)
	must(t, r.Close())
}

// wantFiles checks that the files, in name order, hold exactly the given ranges of commands.
func wantFiles(t *testing.T, dir string, want ...string) {
	t.Helper()
	var got []string
	paths, _ := filepath.Glob(filepath.Join(dir, "*.ndjson"))
	for _, path := range paths {
		data, err := os.ReadFile(path)
		must(t, err)
		r, m, err := history.NewReader(bytes.NewReader(data), path)
		must(t, err)
		last := m.Stats().Applied
		for cmd, err := r.Next(); err != io.EOF; cmd, err = r.Next() {
			must(t, err)
			if last++; uint64(cmd.Time) != last {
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
	must(t, r.Close())
	wantFiles(t, dir, "1-7", "9-11", "100-101")
}

func TestPowerFailureAtEveryByte(t *testing.T) {
	r := open(t, tempDir(t))
	record(t, r, 1, 2)
	must(t, r.Sync())
	synced := r.end
	record(t, r, 3, 5)
	must(t, r.Close())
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
				must(t, open(t, r.dir).Close())
				wantFiles(t, r.dir, fmt.Sprint("1-", 2+bytes.Count(data[synced.Offset:i], []byte("\n"))))
				run(t, r.dir, 3, 6)
				wantFiles(t, r.dir, "1-6")
			}
		}
	}
}

func TestOnlySyncWaitsForNewFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, proceed := open(t, tempDir(t)), make(chan struct{})
		r.StartFile(4, func(w io.Writer) error {
			<-proceed
			return writeStart(w, 4)
		}, func() {})
		record(t, r, 5, 6)
		synced := make(chan error, 1)
		go func() { synced <- r.Sync() }()
		if synctest.Wait(); len(synced) > 0 {
			t.Error("Sync returned before the file existed")
		}

		crashed := tempDir(t)
		must(t, os.CopyFS(crashed, os.DirFS(r.dir)))
		wantFiles(t, crashed)
		run(t, crashed, 5, 7)
		wantFiles(t, crashed, "5-7")

		close(proceed)
		must(t, <-synced)
		wantFiles(t, r.dir, "5-6")
		must(t, r.Close())
	})
}

func TestErrorsArePermanent(t *testing.T) {
	r := open(t, tempDir(t))
	r.StartFile(0, func(io.Writer) error { return io.ErrShortWrite }, func() {})
	for i, err := range []error{r.Sync(), r.Append(proposal(1, 1)), r.Sync(), r.Close()} {
		if !errors.Is(err, io.ErrShortWrite) {
			t.Errorf("call %d returned %v", i, err)
		}
	}
	wantFiles(t, r.dir)
}

func TestDeletedFiles(t *testing.T) {
	dir := tempDir(t)
	run(t, dir, 1, 3)
	must(t, os.Remove(filepath.Join(dir, checkpointFile)))
	run(t, dir, 2, 4)
	wantFiles(t, dir, "1-4")
	must(t, os.Remove(filepath.Join(dir, fileName(1))))
	run(t, dir, 3, 5)
	wantFiles(t, dir, "3-5")
}

func TestFilesDeletedWhileRecording(t *testing.T) {
	for name, remove := range map[string]func(path string) error{
		"file":      os.Remove,
		"directory": func(path string) error { return os.RemoveAll(filepath.Dir(path)) },
		"content":   func(path string) error { return os.Truncate(path, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			r := open(t, tempDir(t))
			record(t, r, 1, 3)
			must(t, r.Sync())
			must(t, remove(filepath.Join(r.dir, fileName(1))))
			must(t, r.Sync())
			record(t, r, 4, 5)
			must(t, r.Close())
			run(t, r.dir, 1, 6)
			wantFiles(t, r.dir, "4-6")
		})
	}
}

func TestDirectoryDeletedWhileStartingFile(t *testing.T) {
	r := open(t, tempDir(t))
	r.StartFile(0, func(io.Writer) error { return os.RemoveAll(r.dir) }, func() {})
	must(t, r.Append(proposal(1, 2)))
	must(t, r.Sync())
	record(t, r, 3, 4)
	must(t, r.Close())
	wantFiles(t, r.dir, "3-4")
}

func TestRotationAndRetention(t *testing.T) {
	dir := tempDir(t)
	for _, last := range []uint64{500, 1000} { // the second run starts with a replay
		r, err := Open(dir, Limits{FileBytes: 2000, TotalBytes: 8000})
		must(t, err)
		for n := uint64(50); n <= last; n += 50 {
			record(t, r, n-49, n) // about 1,250 bytes
			must(t, r.Sync())
		}
		must(t, r.Close())
	}
	wantFiles(t, dir, "701-800", "801-900", "901-1000")
}

func TestUnreadableFileIsRefused(t *testing.T) {
	dir := tempDir(t)
	run(t, dir, 1, 3)
	must(t, os.Truncate(filepath.Join(dir, fileName(1)), 40))
	if _, err := Open(dir, noLimits); err == nil || !strings.Contains(err.Error(), fileName(1)) {
		t.Errorf("Open returned %v, want an error that names the file", err)
	}
}

func TestSyncDuringAppend(t *testing.T) {
	r := open(t, tempDir(t))
	var syncs sync.WaitGroup
	for n := range uint64(200) {
		syncs.Go(func() { _ = r.Sync() }) // Close repeats any error
		if n%100 != 0 {
			record(t, r, n, n)
		}
	}
	syncs.Wait()
	must(t, r.Close())
	wantFiles(t, r.dir, "1-99", "101-199")
}

func BenchmarkAppend(b *testing.B) {
	r := open(b, b.TempDir())
	for n := uint64(1); b.Loop(); n++ {
		record(b, r, n, n)
	}
	must(b, r.Close())
}
