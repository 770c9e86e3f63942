package history

import (
	"strconv"
	"strings"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file matches the names in a request with those in the history.

// startOfName returns the JSON with which a name begins. It stops at what JSON escapes, and at what
// may begin a suffix.
func startOfName(name string) []byte {
	end := strings.IndexFunc(name+"@", func(r rune) bool { return r < ' ' || strings.ContainsRune(`"\@#`, r) })
	return []byte(`"` + name[:end])
}

// IsCalled reports whether label is one of the ways in which commands print s, which may be nil:
// its name, NAME#AGE, either one with @HOST, or its ID.
func IsCalled(s *pb.SessionInfo, label string) bool {
	if s == nil || label == "" {
		return false
	}
	withoutHost := strings.TrimSuffix(label, "@"+s.Metadata[pb.MetadataHost])
	return label == s.Id || label == s.Name || withoutHost == s.Name ||
		withoutHost == s.Name+"#"+strconv.FormatInt(s.Age, 10)
}
