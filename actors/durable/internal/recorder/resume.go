package recorder

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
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
	// checkpointFile holds the last synced position, so that Open need not read the whole file.
	checkpointFile = "synced.json"
)

// A position is the end of a line in a history file.
type position struct {
	File    string `json:"file"`
	Offset  int64  `json:"offset"`
	Applied uint64 `json:"applied"` // the number of the last command before this position
}

// fileName returns the name of the file that starts with command first. The number is padded, so
// that names sort chronologically.
func fileName(first uint64) string { return fmt.Sprintf("history-%020d.ndjson", first) }

var fileNamePattern = "history-" + strings.Repeat("[0-9]", 20) + ".ndjson"

func (r *Recorder) writeCheckpoint(p position) error {
	data, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return files.Replace(filepath.Join(r.dir, checkpointFile), append(data, '\n'))
}

// resume opens the newest file, if any, and truncates it after its last intact command.
func (r *Recorder) resume() error {
	if err := files.MakeDir(r.dir); err != nil {
		return err
	}
	for _, name := range r.list() {
		path := filepath.Join(r.dir, name)
		if info, err := os.Stat(path); err == nil && info.Size() == 0 { // an operator truncated it to free space
			if err := os.Remove(path); err != nil {
				return err
			}
		}
	}
	if err := r.prune(r.fullSize); err != nil {
		return err
	}
	names := r.list()
	if len(names) == 0 {
		// Clear the checkpoint, because a new file may get the same name as a deleted one.
		return r.writeCheckpoint(position{})
	}
	file, err := os.OpenFile(filepath.Join(r.dir, slices.Max(names)), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if r.end, err = r.findEnd(file); err == nil {
		r.file = file
		err = cmp.Or(file.Truncate(r.end.Offset), r.Sync())
	}
	if err != nil {
		return errors.Join(err, file.Close())
	}
	return nil
}

// findEnd returns the position after the last intact command.
func (r *Recorder) findEnd(file *os.File) (position, error) {
	var end position
	info, err := file.Stat()
	if err != nil {
		return end, err
	}
	data, _ := os.ReadFile(filepath.Join(r.dir, checkpointFile))
	if json.Unmarshal(data, &end) != nil || end.File != info.Name() || end.Offset > info.Size() {
		if end, err = findFirstCommand(file); err != nil {
			return end, fmt.Errorf("%w; move this file away to start a new one", err)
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
