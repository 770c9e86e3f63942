package history

import (
	"cmp"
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

// An entry is a key and value of a session's metadata. A lower rank is preferred.
type entry struct {
	key, value string
	rank       int
}

// abridge returns s, or a copy whose name and metadata fit in maxLabelBytes. The copy prefers the
// name and the host, by which searches find a session, and then the shortest entries.
//
// It runs for each mention of a session while commits wait, so it avoids scanning text that cannot
// fit. Otherwise a user with large metadata could delay the requests of other users.
func abridge(s *pb.SessionInfo) *pb.SessionInfo {
	nameBytes := textBytes(s.Name)
	if allFit(s.Metadata, maxLabelBytes-nameBytes) {
		return s
	}

	short := &pb.SessionInfo{Id: s.Id, Name: s.Name, User: s.User, Age: s.Age, Metadata: make(map[string]string)}
	if nameBytes > maxLabelBytes {
		const ellipsis = "…"
		short.Name = strings.ToValidUTF8(s.Name[:(maxLabelBytes-len(ellipsis))/escapeBytes], "") + ellipsis
		nameBytes = textBytes(short.Name)
	}
	left := maxLabelBytes - nameBytes
	entries := make([]entry, 0, 32) // on the stack
	for key, value := range s.Metadata {
		e := entry{key: key, value: value, rank: len(key) + len(value)}
		if e.rank > left {
			continue
		}
		if key == pb.MetadataHost {
			e.rank = 0
		}
		entries = append(entries, e)
	}
	slices.SortFunc(entries, func(a, b entry) int {
		if a.rank != b.rank {
			return cmp.Compare(a.rank, b.rank)
		}
		return strings.Compare(a.key, b.key)
	})
	for _, e := range entries {
		if e.rank > left {
			break
		}
		if size := entryBytes(e.key, e.value); size <= left {
			short.Metadata[e.key] = e.value
			left -= size
		}
	}
	return short
}

// allFit reports whether metadata takes at most limit bytes.
func allFit(metadata map[string]string, limit int) bool {
	for key, value := range metadata {
		if limit < 0 {
			break
		}
		limit -= entryBytes(key, value)
	}
	return limit >= 0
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
