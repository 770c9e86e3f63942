package history

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"strconv"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// CompressedSuffix is added to the name of a finished file, which is compressed with gzip.
const CompressedSuffix = ".gz"

// FileName returns the name of the file whose first command has the given number. The number is
// padded, so that names sort chronologically.
func FileName(first uint64) string { return fmt.Sprintf("history-%020d.ndjson", first) }

var fileNamePattern = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^history-(\d{20})\.ndjson(\.gz)?$`)
})

// FirstCommand returns the number in the name of a history file, or 0 for any other name.
func FirstCommand(name string) uint64 {
	match := fileNamePattern().FindStringSubmatch(name)
	if match == nil {
		return 0
	}
	first, _ := strconv.ParseUint(match[1], 10, 64) // it saturates if it is too large
	return first
}

// List returns the names of the history files in dir, oldest first.
func List(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	var names []string
	for _, entry := range entries {
		if fileNamePattern().MatchString(entry.Name()) {
			names = append(names, entry.Name())
		}
	}
	return names, err
}

// Open opens a history file, which the server may have compressed since it was listed.
func Open(path string) (*os.File, error) {
	file, err := os.Open(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return file, err
	}
	compressed, compressedErr := os.Open(path + CompressedSuffix)
	if compressedErr != nil {
		return nil, err // the error names the uncompressed file
	}
	return compressed, nil
}

// Stat describes a history file, except for its member, and returns the ID of the cluster that
// wrote it, or "" if the file does not say. It reads only the first lines.
func Stat(path string) (file *pb.HistoryFile, cluster string, err error) {
	in, err := Open(path)
	if err != nil {
		return nil, "", err
	}
	defer in.Close()
	info, err := in.Stat()
	if err != nil {
		return nil, "", err
	}
	r, err := readStart(in, path)
	if err != nil {
		return nil, "", err
	}
	engine, err := r.readEngineState()
	if err != nil {
		return nil, "", err
	}
	file = &pb.HistoryFile{
		FirstCommand: engine.Applied + 1,
		EngineTime:   engine.Time,
		Modified:     timestamppb.New(info.ModTime()),
	}
	if engine.Epoch.IsValid() {
		file.Start = timestamppb.New(engine.Epoch.AsTime().Add(time.Duration(engine.Time)))
		return file, r.header.Cluster, nil
	}

	// The first file of a cluster learns the time from its first command.
	if _, err := in.Seek(0, io.SeekStart); err != nil {
		return nil, "", err
	}
	r, _, err = NewReader(in, path)
	if err != nil {
		return nil, "", err
	}
	cmd, err := r.Next()
	if err == io.EOF {
		return nil, "", fmt.Errorf("%s: no command has been recorded", path)
	}
	if err != nil {
		return nil, "", err
	}
	file.EngineTime = cmd.Time
	file.Start = cmd.GetTick().GetWallTime()
	return file, r.header.Cluster, nil
}
