package fence

import "github.com/leasekeeper/lkactor/lockactor/fence/internal/source"

// A Source is a local file or directory to publish. It is safe for concurrent use.
type Source source.Source

// NewSource lists the file or directory at path, which may be a symbolic link.
//
// A directory must contain between one and a million files, and no symbolic links or special files.
// Names must be valid UTF-8 without control characters. Empty subdirectories are skipped, because
// object stores cannot represent them. Publishing fails if a file changes after it was listed.
func NewSource(path string) (*Source, error) {
	s, err := source.New(path)
	return (*Source)(s), err
}

// Progress returns the number of bytes read so far and the total size. Bytes that a retry reads
// again count twice, but the first result is capped at the second.
func (s *Source) Progress() (read, total int64) { return (*source.Source)(s).Progress() }
