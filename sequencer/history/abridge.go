package history

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	// maxLabelBytes limits the JSON for a session's name and metadata. Every event of the session
	// repeats them, so a request of 50 bytes could otherwise write 30 KB, and crowd out the events of
	// other users. Any valid name fits unless it needs escaping.
	maxLabelBytes = 1 << 10
	// escapeBytes is the most that one byte takes in JSON.
	escapeBytes = len(`\u0001`)
)

// abridge returns s, or a copy whose name and metadata fit in maxLabelBytes. The copy prefers the
// name and the host, by which searches find a session, and then the shortest entries.
func abridge(s *pb.SessionInfo) *pb.SessionInfo {
	total := textBytes(s.Name)
	for key, value := range s.Metadata {
		total += entryBytes(key, value)
	}
	if total <= maxLabelBytes {
		return s
	}

	short := &pb.SessionInfo{Id: s.Id, Name: s.Name, User: s.User, Age: s.Age, Metadata: make(map[string]string)}
	if textBytes(s.Name) > maxLabelBytes {
		const ellipsis = "…"
		short.Name = strings.ToValidUTF8(s.Name[:(maxLabelBytes-len(ellipsis))/escapeBytes], "") + ellipsis
	}
	rank := func(key string) int {
		if key == pb.MetadataHost {
			return 0
		}
		return len(key) + len(s.Metadata[key])
	}
	keys := slices.SortedFunc(maps.Keys(s.Metadata), func(a, b string) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a, b))
	})
	left := maxLabelBytes - textBytes(short.Name)
	for _, key := range keys {
		if size := entryBytes(key, s.Metadata[key]); size <= left {
			short.Metadata[key] = s.Metadata[key]
			left -= size
		}
	}
	return short
}

func entryBytes(key, value string) int { return textBytes(key) + textBytes(value) + len(`"":"",`) }

// textBytes returns the most that text takes between the quotes of a JSON string. It stops counting
// above maxLabelBytes.
func textBytes(text string) int {
	size := len(text)
	for i := 0; i < len(text) && size <= maxLabelBytes; i++ {
		switch c := text[i]; {
		case c < ' ':
			size += escapeBytes - 1
		case c == '"' || c == '\\':
			size++
		}
	}
	return size
}
