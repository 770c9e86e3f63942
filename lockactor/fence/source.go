package fence

import "github.com/leasekeeper/lkactor/lockactor/fence/internal/source"

// A Source is a local file or directory to publish. It is safe for concurrent use.
type Source source.Source

// NewSource lists the file or directory at path, which may be a symbolic link.
//
// It returns an error if a directory contains no files or more than a million, or contains a
// symbolic link or special file, or if a name has control characters or invalid UTF-8. Empty
// subdirectories are skipped, because object stores cannot represent them. Publishing fails if a
// file changes after it was listed.
func NewSource(path string) (*Source, error) {
	s, err := source.New(path)
	return (*Source)(s), err
}

// Progress returns the number of bytes read so far and the total size. Data that is read again for
// a retry counts twice, but read never exceeds total.
func (s *Source) Progress() (read, total int64) { return (*source.Source)(s).Progress() }
