package durable

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/leasekeeper/lkactor/actors"
)

// metaFiles returns the metaFile of each snapshot, newest first.
func metaFiles(t *testing.T, dir string) (paths []string) {
	snapshots, err := listSnapshots(dir)
	must(t, err)
	for _, s := range snapshots {
		paths = append(paths, filepath.Join(s.dir, metaFile))
	}
	return paths
}

func editFile(t *testing.T, path string, edit func([]byte) []byte) {
	data, err := os.ReadFile(path)
	must(t, err)
	edited := edit(data)
	must(t, os.WriteFile(path, edited, 0o600))
}

func raiseIndex(data []byte) []byte {
	return bytes.Replace(data, []byte(`"Index":`), []byte(`"Index":9`), 1)
}

func removeChecksum(data []byte) []byte {
	fields, _, _ := bytes.Cut(data, []byte(checksumField))
	return append(fields, "}\n"...)
}

func TestVerifyFindsEveryFlippedBitInMetadata(t *testing.T) {
	t.Parallel()
	runBubble(t, "restored", func(t *testing.T) {
		dir := filepath.Join(tempDir(t), "a")
		restoreInto(t, dir)
		for _, path := range append(metaFiles(t, dir), filepath.Join(dir, identityFile)) {
			data, err := os.ReadFile(path)
			must(t, err)
			for bit := range 8 * len(data) {
				flipped := bytes.Clone(data)
				flipped[bit/8] ^= 1 << (bit % 8)
				must(t, os.WriteFile(path, flipped, 0o600))
				if err := verify(dir); !errors.Is(err, ErrCorrupt) {
					t.Fatalf("%s: got %v for %q", path, err, flipped)
				}
			}
			must(t, os.WriteFile(path, data, 0o600))
		}
		must(t, verify(dir))
	})
}

func TestCorruptSnapshotMetadataFallsBackToPrevious(t *testing.T) {
	t.Parallel()
	edits := map[string]func([]byte) []byte{
		"with a checksum":    raiseIndex,
		"without a checksum": func(data []byte) []byte { return raiseIndex(removeChecksum(data)) },
	}
	for name, edit := range edits {
		runBubble(t, name, func(t *testing.T) {
			m := start(t, tempDir(t), Options{})
			for range 3 {
				must(t, m.snapshot(t.Context()))
				m.acquire("L")
			}
			must(t, m.snapshot(t.Context()))
			m.acquire("L")
			m.stop()
			newest := metaFiles(t, m.dir)[0]
			editFile(t, newest, edit)
			wantError(t, verify(m.dir), newest, ErrCorrupt.Error())

			m = start(t, m.dir, Options{})
			equal(t, "waiters", m.lock("L").WaiterCount, 3)
			must(t, m.snapshot(t.Context()))
			m.stop()
			must(t, verify(m.dir))
			equal(t, "snapshots", len(metaFiles(t, m.dir)), retainedSnapshots)
		})
	}
}

// Without its snapshot, a restored directory would look new and issue token 1.
func TestRestoredDirectoryNeedsItsSnapshot(t *testing.T) {
	t.Parallel()
	losses := map[string]func(t *testing.T, meta string){
		"wrong index": func(t *testing.T, meta string) { editFile(t, meta, raiseIndex) },
		"not JSON":    func(t *testing.T, meta string) { must(t, os.Truncate(meta, 10)) },
		"no metadata": func(t *testing.T, meta string) { must(t, os.Remove(meta)) },
		"no snapshot": func(t *testing.T, meta string) {
			snapshotPath := filepath.Dir(meta)
			must(t, os.RemoveAll(snapshotPath))
		},
	}
	for name, lose := range losses {
		runBubble(t, name, func(t *testing.T) {
			dir := filepath.Join(tempDir(t), "a")
			restoreInto(t, dir)
			lose(t, metaFiles(t, dir)[0])
			wantError(t, verify(dir), snapshotDir, ErrCorrupt.Error())
			_, err := tryStart(t, dir, Options{}, actors.Config{})
			wantError(t, err, snapshotDir, ErrCorrupt.Error(), "restore a backup")
		})
	}
}
