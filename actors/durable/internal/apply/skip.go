package apply

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// An EntryID identifies a log entry that an operator may skip. An entry that makes the engine panic
// does so on every member and after every restart, so skipping it is the way to go on. The checksum
// keeps a wrong index from skipping another entry.
type EntryID struct {
	Index    uint64
	Checksum uint32
}

func idOf(e *raftpb.Entry) EntryID {
	return EntryID{Index: e.GetIndex(), Checksum: crc32.ChecksumIEEE(e.Data)}
}

// String returns the entry's name as it appears in errors, with the checksum in hexadecimal.
func (id EntryID) String() string {
	return fmt.Sprintf("entry %d with checksum %08x", id.Index, id.Checksum)
}

// mustSkip reports whether an entry is in a list. It returns an error if only the index matches.
func mustSkip(skip []EntryID, id EntryID) (bool, error) {
	i := slices.IndexFunc(skip, func(s EntryID) bool { return s.Index == id.Index })
	if i >= 0 && skip[i] != id {
		return false, fmt.Errorf("the checksum in Config.Skip is %08x, which does not match", skip[i].Checksum)
	}
	return i >= 0, nil
}

// union returns the entries of two lists, sorted by index.
func union(a, b []EntryID) []EntryID {
	all := slices.Concat(a, b)
	slices.SortFunc(all, func(a, b EntryID) int {
		return cmp.Or(cmp.Compare(a.Index, b.Index), cmp.Compare(a.Checksum, b.Checksum))
	})
	return slices.Compact(all)
}

func skipsToProto(skips []EntryID) (entries []*pb.SkippedEntry) {
	for _, s := range skips {
		entries = append(entries, &pb.SkippedEntry{Index: s.Index, Checksum: s.Checksum})
	}
	return entries
}

func skipsFromProto(entries []*pb.SkippedEntry) (skips []EntryID) {
	for _, e := range entries {
		skips = append(skips, EntryID{Index: e.Index, Checksum: e.Checksum})
	}
	return skips
}
