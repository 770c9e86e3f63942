package durable

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A Skip identifies a log entry for [Options.Skip]. The error of an engine that failed to apply an
// entry contains both numbers.
type Skip struct {
	Index    uint64
	Checksum uint32
}

func skipFor(l *raft.Log) Skip { return Skip{Index: l.Index, Checksum: crc32.ChecksumIEEE(l.Data)} }

// String returns the entry's name as it appears in errors, with the checksum in hexadecimal.
func (s Skip) String() string { return fmt.Sprintf("entry %d with checksum %08x", s.Index, s.Checksum) }

// skip reports whether the operator has excluded an entry, and records it if so.
func (f *fsm) skip(id Skip) (bool, error) {
	for _, s := range f.journal.options.Skip {
		if s.Index != id.Index {
			continue
		}
		if s != id {
			return false, fmt.Errorf("the checksum in Options.Skip is %08x, which does not match", s.Checksum)
		}
		f.journal.logger.Warn("skipping a log entry", "entry", id.String())
		f.mu.Lock()
		f.skipped = append(f.skipped, id)
		f.mu.Unlock()
		return true, nil
	}
	return false, nil
}

// skips returns the entries that this member has skipped or will skip, sorted by index. It is safe
// for concurrent use.
func (f *fsm) skips() []Skip {
	f.mu.Lock()
	defer f.mu.Unlock()
	all := slices.Concat(f.skipped, f.journal.options.Skip)
	slices.SortFunc(all, func(a, b Skip) int {
		return cmp.Or(cmp.Compare(a.Index, b.Index), cmp.Compare(a.Checksum, b.Checksum))
	})
	return slices.Compact(all)
}

func skipsToProto(skips []Skip) (entries []*pb.SkippedEntry) {
	for _, s := range skips {
		entries = append(entries, &pb.SkippedEntry{Index: s.Index, Checksum: s.Checksum})
	}
	return entries
}

func skipsFromProto(entries []*pb.SkippedEntry) (skips []Skip) {
	for _, e := range entries {
		skips = append(skips, Skip{Index: e.Index, Checksum: e.Checksum})
	}
	return skips
}
