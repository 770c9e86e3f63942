package history

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"sync"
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
