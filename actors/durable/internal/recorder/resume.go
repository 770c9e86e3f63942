package recorder

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/leasekeeper/lkactor/actors/durable/internal/files"
	"github.com/leasekeeper/lkactor/sequencer/history"
)

const (
	// tmpFile is a new file whose snapshot is still being written.
	tmpFile = "next.tmp"
	// tmpArchive is a file that is being compressed.
	tmpArchive = "compress.tmp"
	// checkpointFile holds the last synced position, so that Open need not read the whole file.
	checkpointFile = "synced.json"
	// foreignDirPrefix and the ID of another cluster name the subdirectory for that cluster's files.
	foreignDirPrefix = "cluster-"
)

// A position is the end of a line in a history file.
type position struct {
	File    string `json:"file"`
	Offset  int64  `json:"offset"`
	Applied uint64 `json:"applied"` // the number of the last command before this position
}

func (r *Recorder) writeCheckpoint(p position) error {
	data, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return files.Replace(filepath.Join(r.dir, checkpointFile), append(data, '\n'))
}

// resume opens the newest file, unless it is finished, and truncates it after its last intact
// command.
func (w *writer) resume() error {
	if err := files.MakeDir(w.dir); err != nil {
		return err
	}
	if err := w.moveForeignFiles(); err != nil {
		return err
	}
	var newest string
	for _, name := range w.list() {
		path := filepath.Join(w.dir, name)
		if fileSize(path) > 0 {
			newest = name
			continue
		}
		// An operator has truncated the file to free space.
		if err := os.Remove(path); err != nil {
			return err
		}
	}

	// Even if that file cannot be continued, no new one may begin before it. Readers and the
	// archiver rely on the last name being the newest file.
	var start position
	if first := history.FirstCommand(newest); first > 0 {
		start.Applied = first - 1
	}
	w.end = start
	if newest == "" || strings.HasSuffix(newest, history.CompressedSuffix) {
		// Clear the checkpoint, because a new file may get the same name as a deleted one.
		return w.writeCheckpoint(position{})
	}

	file, err := os.OpenFile(filepath.Join(w.dir, newest), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	w.file = file
	if err := w.repair(); err != nil {
		w.closeFile()
		w.end = start
		checkpointErr := w.writeCheckpoint(position{})
		return errors.Join(err, checkpointErr)
	}
	return nil
}

// moveForeignFiles moves the files of other clusters to a subdirectory, until the newest file is
// not one of them. The recorder would otherwise take their commands for its own.
func (w *writer) moveForeignFiles() error {
	for _, name := range slices.Backward(w.list()) {
		path := filepath.Join(w.dir, name)
		_, cluster, err := history.Stat(path)
		if err != nil {
			continue // an earlier file may become the newest
		}
		if cluster == "" || cluster == w.config.Cluster {
			break
		}
		dir := filepath.Join(w.dir, foreignDirPrefix+url.PathEscape(cluster))
		if err := files.MakeDir(dir); err != nil {
			return err
		}
		if err := os.Rename(path, filepath.Join(dir, name)); err != nil {
			return err
		}
		w.config.Warn("moved a history file of another cluster, or from before a restore", "file", name, "to", dir)
	}
	return nil
}

func (w *writer) repair() (err error) {
	w.end, err = w.findEnd(w.file)
	if err != nil {
		return err
	}
	if err := w.file.Truncate(w.end.Offset); err != nil {
		return err
	}
	return w.checkpoint()
}

// findEnd returns the position after the last intact command.
func (r *Recorder) findEnd(file *os.File) (position, error) {
	var end position
	info, err := file.Stat()
	if err != nil {
		return end, err
	}
	// The checkpoint does not say whether the file is in the format that this recorder writes.
	if _, err := history.ReadEngineState(io.NewSectionReader(file, 0, info.Size()), file.Name()); err != nil {
		return end, err
	}
	data, _ := os.ReadFile(filepath.Join(r.dir, checkpointFile))
	err = json.Unmarshal(data, &end)
	checkpointFits := err == nil && end.File == info.Name() && end.Offset <= info.Size()
	if !checkpointFits {
		end, err = findFirstCommand(file)
		if err != nil {
			return end, err
		}
	}

	lines := bufio.NewReader(io.NewSectionReader(file, end.Offset, info.Size()-end.Offset))
	for {
		line, err := lines.ReadBytes('\n')
		if err != nil && err != io.EOF {
			return end, err
		}
		if err == io.EOF || !json.Valid(line) {
			return end, nil
		}
		end.Offset += int64(len(line))
		end.Applied++
	}
}

// findFirstCommand returns the position after the snapshot.
func findFirstCommand(file *os.File) (position, error) {
	reader, state, err := history.NewReader(file, file.Name())
	if err != nil {
		return position{}, err
	}
	p := position{File: filepath.Base(file.Name()), Applied: state.Stats().Applied}
	lines := bufio.NewReader(io.NewSectionReader(file, 0, math.MaxInt64))
	for range reader.Line() {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			return p, fmt.Errorf("%s: %w", file.Name(), err)
		}
		p.Offset += int64(len(line))
	}
	return p, nil
}
