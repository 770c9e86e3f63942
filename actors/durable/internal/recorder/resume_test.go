package recorder

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
)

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
	synced := position{File: fileName(1), Applied: 2}
	synced.Offset = fileSize(filepath.Join(r.dir, synced.File))
	record(t, r, 3, 5)
	r.Close()
	path := filepath.Join(r.dir, synced.File)
	data, err := os.ReadFile(path)
	must(t, err)

	const startLines = 3
	for i := int(synced.Offset); i < len(data); i++ {
		hole := bytes.Clone(data)
		hole[i] = 0
		for _, torn := range [][]byte{data[:i], hole} {
			for _, checkpoint := range []position{synced, {}} {
				must(t, os.WriteFile(path, torn, 0o600))
				must(t, r.writeCheckpoint(checkpoint))
				open(t, r.dir).Close()
				// A command is known to be complete only if a line of a later one is intact.
				lastSeen := (bytes.Count(data[:i], []byte("\n")) - startLines + 1) / 2
				wantFiles(t, r.dir, fmt.Sprint("1-", max(int(checkpoint.Applied), lastSeen-1)))
				run(t, r.dir, 2, 6)
				wantFiles(t, r.dir, "1-6")
			}
		}
	}
}

func TestDeletedFiles(t *testing.T) {
	dir := tempDir(t)
	run(t, dir, 1, 3)
	checkpointPath := filepath.Join(dir, checkpointFile)
	must(t, os.Remove(checkpointPath))
	run(t, dir, 2, 4)
	wantFiles(t, dir, "1-4")
	firstFile := filepath.Join(dir, fileName(1))
	must(t, os.Remove(firstFile))
	run(t, dir, 3, 5)
	wantFiles(t, dir, "3-5")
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
		replay(5000)
		lastFile := filepath.Join(dir, fileName(201))
		must(t, os.Remove(lastFile))
		replay(1 << 20)
		wantFiles(t, dir, "1-100.", "101-300")
	})
}

func TestUnreadableFileIsLeftBehind(t *testing.T) {
	dir := tempDir(t)
	run(t, dir, 1, 3)
	firstFile := filepath.Join(dir, fileName(1))
	must(t, os.Truncate(firstFile, 40))
	r, warnings := openWithWarnings(dir)
	warnings.want(t, fileName(1))
	record(t, r, 1, 4)
	r.Close()
	wantFiles(t, dir, "1-4")
}

func TestFileTruncatedBetweenRuns(t *testing.T) {
	dir := tempDir(t)
	path := filepath.Join(dir, fileName(1))
	run(t, dir, 1, 3)
	size := fileSize(path)
	run(t, dir, 4, 5)
	must(t, os.Truncate(path, size)) // the checkpoint is now beyond the end
	r, warnings := openWithWarnings(dir)
	warnings.want(t, "has been truncated")
	record(t, r, 1, 6)
	r.Close()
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
	record(t, r, 30, 31) // without a checkpoint, the last command is cut off
	r.Close()
	archived, err := filepath.Glob(filepath.Join(dir, fileName(1)+"*"))
	must(t, err)
	for _, path := range archived { // Close may have interrupted its compression
		must(t, os.Remove(path))
	}
	wantFiles(t, dir, "11-31")
}

// Most commands have no events, so only the checkpoint says that they have been recorded.
func TestCommandsWithoutEventsLeaveNoGap(t *testing.T) {
	dir := tempDir(t)
	r := open(t, dir)
	recordEvents(r, proposal(1, 100), events(2, 2))
	r.Close()
	run(t, dir, 101, 101)

	files := r.list()
	want := lines(slices.Concat(events(2, 2), events(101, 101))...)
	if got := readFile(t, dir, files[0]); len(files) != 1 || !bytes.Equal(got, want) {
		t.Errorf("got %d files, and in the first\n%swant one with\n%s", len(files), got, want)
	}
}

// The member crashes after it has ended a file, and before the next one exists.
func TestCrashAfterTheEndMark(t *testing.T) {
	for _, isSynced := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := open(t, tempDir(t))
			defer r.Close()
			record(t, r, 1, 3)
			if isSynced {
				r.Sync()
			}
			proceed := stall(r, 3)
			defer proceed()
			synctest.Wait()
			crashed := tempDir(t)
			must(t, os.CopyFS(crashed, os.DirFS(r.dir)))
			wantFiles(t, crashed, "1-3.")

			run(t, crashed, 1, 5)
			files := r.list()
			got := bytes.Replace(readFile(t, crashed, files[0]), lines(mark(3)), nil, 1)
			if want := lines(events(1, 5)...); !bytes.Equal(got, want) {
				t.Errorf("got\n%swant\n%s", got, want)
			}
		})
	}
}

func TestFileSavedByAnEditorIsNotContinued(t *testing.T) {
	for _, edit := range []func([]byte) []byte{
		func(data []byte) []byte { return append([]byte("\ufeff"), data...) },
		func(data []byte) []byte { return bytes.ReplaceAll(data, []byte("\n"), []byte("\r\n")) },
	} {
		dir := tempDir(t)
		run(t, dir, 1, 3)
		path := filepath.Join(dir, fileName(1))
		data, err := os.ReadFile(path)
		must(t, err)
		data = edit(data)
		must(t, os.WriteFile(path, data, 0o600))
		r, warnings := openWithWarnings(dir)
		warnings.want(t, fileName(1))
		r.Close()
		if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, data) {
			t.Errorf("got %q and the error %v, want the file unchanged", got, err)
		}
	}
}
