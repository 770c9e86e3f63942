package apply

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func idOf(e *raftpb.Entry) sequencer.EntryID {
	return sequencer.EntryID{Index: e.GetIndex(), Checksum: crc32.ChecksumIEEE(e.Data)}
}

// mustSkip reports whether an entry is in a list. It returns an error if only the index matches.
func mustSkip(skip []sequencer.EntryID, id sequencer.EntryID) (bool, error) {
	i := slices.IndexFunc(skip, func(s sequencer.EntryID) bool { return s.Index == id.Index })
	if i >= 0 && skip[i] != id {
		return false, fmt.Errorf("the checksum in Config.Skip is %08x, which does not match", skip[i].Checksum)
	}
	return i >= 0, nil
}

// union returns the entries of two lists, sorted by index.
func union(a, b []sequencer.EntryID) []sequencer.EntryID {
	all := slices.Concat(a, b)
	slices.SortFunc(all, func(a, b sequencer.EntryID) int {
		return cmp.Or(cmp.Compare(a.Index, b.Index), cmp.Compare(a.Checksum, b.Checksum))
	})
	return slices.Compact(all)
}

func skipsToProto(skips []sequencer.EntryID) (entries []*pb.SkippedEntry) {
	for _, s := range skips {
		entries = append(entries, &pb.SkippedEntry{Index: s.Index, Checksum: s.Checksum})
	}
	return entries
}

func skipsFromProto(entries []*pb.SkippedEntry) (skips []sequencer.EntryID) {
	for _, e := range entries {
		skips = append(skips, sequencer.EntryID{Index: e.Index, Checksum: e.Checksum})
	}
	return skips
}
