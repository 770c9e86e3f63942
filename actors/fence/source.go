package fence

import "github.com/leasekeeper/lkactor/actors/fence/internal/source"

// A Source is a local file or directory for the Publish method of package filefence or s3fence.
// [NewSource] creates one. It is safe for concurrent use.
type Source struct{ files *source.Source }

// NewSource lists the file or directory at path, which may be a symbolic link.
//
// A directory must contain between one and a million files, and no symbolic links or special files.
// Names must be valid UTF-8 without control characters. Empty subdirectories are skipped, because
// object stores cannot represent them. Publishing fails if a file changes after it was listed.
func NewSource(path string) (*Source, error) {
	files, err := source.New(path)
	if err != nil {
		return nil, err
	}
	return &Source{files}, nil
}

// Files returns the listing, through which a publisher reads the files.
//
// Unstable: it is exported for the publishers and the command, and any release may change it.
func (s *Source) Files() *source.Source { return s.files }
