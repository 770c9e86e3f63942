package recorder

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestHistoryLeavesRoomForTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const total = 40_000
		var used atomic.Int64 // by others
		free := func(dir string) int64 {
			n := total - used.Load()
			paths, _ := filepath.Glob(filepath.Join(dir, "history-*"))
			for _, path := range paths {
				n -= fileSize(path)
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
		used.Store(22_000)
		for n := uint64(50); n <= 2000; n += 50 {
			record(t, r, n-49, n)
			synctest.Wait()
			// The writer's measurement can miss the file that is being compressed at that moment.
			const oneCompressedFile = 1000
			if free(r.dir) < total/4-oneCompressedFile {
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

func TestRotationAndRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := tempDir(t)
		for _, last := range []uint64{500, 1000} { // the second run starts with a replay
			r := Open(dir, Config{Cluster: "test", FileBytes: 5000, TotalBytes: 6500})
			for n := uint64(50); n <= last; n += 50 {
				record(t, r, n-49, n) // about 3,000 bytes, or 200 once they are compressed
				synctest.Wait()
			}
			r.Close()
		}
		wantFiles(t, dir, "601-700.", "701-800.", "801-900.", "901-1000")
		if plain, _ := filepath.Glob(filepath.Join(dir, "*.ndjson")); len(plain) != 1 {
			t.Errorf("the uncompressed files are %v, want only the newest", plain)
		}
		data, err := os.ReadFile(filepath.Join(dir, fileName(801)+".zst"))
		must(t, err)
		if !bytes.HasPrefix(data, []byte("\x28\xb5\x2f\xfd")) {
			t.Errorf("a finished file begins with %.4q, want the magic number of zstd", data)
		}
	})
}

func TestFileGrowsToTwiceItsStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := Open(tempDir(t), Config{FileBytes: 1, TotalBytes: 1 << 30})
		defer r.Close()
		var start bytes.Buffer
		must(t, writeStart(&start, 0))
		for n := uint64(1); n < 100; n++ {
			record(t, r, n, n)
			synctest.Wait()
			size := fileSize(filepath.Join(r.dir, fileName(1)))
			full := r.NeedsFile(proposal(n+1, n+1))
			if full != (size >= 2*int64(start.Len())) {
				t.Fatalf("full is %v at %d bytes, after a start of %d", full, size, start.Len())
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
		for command := uint64(7); command <= 9; command++ { // 8 and 9 each try to begin a new file
			record(t, r, command, command)
			time.Sleep(2 * retryDelay)
			wantFiles(t, r.dir, "5-6")
		}
		warnings.want(t, "almost full")
	})
}

func TestBriefRecoveriesOfAFullDiskEraseNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var free atomic.Int64
		r := Open(tempDir(t), Config{
			FileBytes:  1 << 20,
			TotalBytes: 1 << 30,
			Warn:       new(warnings).add,
			diskSpace:  func(string) (int64, int64) { return free.Load(), 1 << 20 },
		})
		defer r.Close()
		for i, space := range []int64{1 << 20, 0, 1 << 20, 0, 1 << 20, 0} {
			free.Store(space)
			first := uint64(10*i + 1)
			record(t, r, first, first+9)
			time.Sleep(2 * retryDelay)
		}
		wantFiles(t, r.dir, "1-10", "21-30", "41-50")
	})
}

func TestFullDiskKeepsTheSizeOfTwoFiles(t *testing.T) {
	names := []string{fileName(1), fileName(2) + ".zst", fileName(3)}
	for fileBytes, kept := range map[int64]int{1: 1, writtenBytes - 1: 1, writtenBytes: 2} {
		r := &Recorder{dir: tempDir(t), config: Config{FileBytes: fileBytes, Warn: new(warnings).add}}
		r.config.diskSpace = func(string) (free, total int64) { return 0, 1 << 40 }
		writeFiles(t, r.dir, names...)
		if r.makeRoom(0) == nil {
			t.Error("makeRoom succeeded on a full disk")
		}
		wantNames(t, r.dir, names[len(names)-kept:]...)
	}
}

func TestAgeAndKeepAlivesBeginNoFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := Open(tempDir(t), Config{Cluster: "test", FileBytes: 4 << 20, TotalBytes: 1 << 30})
		defer r.Close()
		record(t, r, 1, 50_000)
		time.Sleep(1000 * time.Hour)
		r.Append(proposal(50_001, 1_000_000), nil)
		synctest.Wait()
		if r.NeedsFile(proposal(1_000_001, 1_000_001)) {
			t.Error("a file that is not full has ended")
		}
	})
}

const writtenBytes = 1000

func writeFiles(t *testing.T, dir string, names ...string) {
	for _, name := range names {
		text := fmt.Sprintf("%-*s\n", writtenBytes-1, `{"lkactor":5,"cluster":"test"}`)
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
}

func wantNames(t *testing.T, dir string, want ...string) {
	t.Helper()
	got, err := fs.Glob(os.DirFS(dir), "history-*")
	must(t, err)
	if !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		t.Errorf("files = %v, want %v", got, want)
	}
}

func TestUnknownFilesAreLeftAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const name = "history-00000000000000000005.ndjson"
		dir := tempDir(t)
		writeFiles(t, dir, name)
		r := &Recorder{dir: dir}
		must(t, r.writeCheckpoint(position{File: name, Offset: 500, Applied: 8}))
		run(t, dir, 3, 4)
		run(t, dir, 9, 10)
		wantFiles(t, dir, "3-4", "9-10")

		r = Open(dir, Config{Cluster: "test", FileBytes: 5000, TotalBytes: 1})
		synctest.Wait()
		r.Close()
		wantNames(t, dir, name, fileName(9))
		if size := fileSize(filepath.Join(dir, name)); size != writtenBytes {
			t.Errorf("%s has %d bytes, want %d", name, size, writtenBytes)
		}
	})
}

func TestLargeDiskKeepsAFixedReserve(t *testing.T) {
	r := &Recorder{dir: tempDir(t)}
	names := []string{fileName(2), fileName(5), fileName(10), fileName(20), fileName(30)}
	writeFiles(t, r.dir, names...)
	r.config.Warn = new(warnings).add
	r.config.diskSpace = func(string) (free, total int64) {
		deleted := len(names) - len(r.list())
		return maxReserveBytes + int64(deleted*writtenBytes), 1 << 40
	}
	for deleted := range 4 {
		must(t, r.makeRoom(int64(deleted*writtenBytes)))
		wantNames(t, r.dir, names[deleted:]...)
	}
}
