package store

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
)

// histories lists ways in which a directory can have come about.
var histories = map[string]func(testStore){
	"several files and snapshots": func(s testStore) {
		s.write(3, 2, 30)
		s.takeSnapshot(10)
		s.write(3, 31, 50)
		s.takeSnapshot(40)
		s.commit(50)
	},
	"overwritten entries": func(s testStore) {
		s.write(3, 2, 9)
		s.write(4, 4, 6)
	},
	"a vote and a change at the end": func(s testStore) {
		s.write(3, 2, 3)
		change := changeEntry(s.t, 3, 4, member.Change{Kind: member.AddLearner, Member: member.Member{ID: 3}})
		must(s.t, s.Save(nil, []*raftpb.Entry{change}))
		s.commit(4)
		must(s.t, s.Save(hardState(4, 0, 4), nil))
		must(s.t, s.Save(hardState(4, 1, 4), nil))
	},
	"an installed snapshot": func(s testStore) {
		s.write(3, 2, 9)
		must(s.t, s.install(5, Position{4, 6}))
		s.write(5, 7, 8)
	},
}

// corruptions yields each content that one fault can give a file, with a description. It flips only
// every stride-th bit.
func corruptions(data []byte, stride int) iter.Seq2[string, []byte] {
	used := min(len(bytes.TrimRight(data, "\x00"))+8, len(data))
	return func(yield func(string, []byte) bool) {
		for bit := 0; bit < 8*used; bit += stride {
			flipped := bytes.Clone(data)
			flipped[bit/8] ^= 1 << (bit % 8)
			if !yield(fmt.Sprint("bit ", bit, " flipped"), flipped) {
				return
			}
		}
		for at := 0; at < used; at += sectorBytes {
			zeroed := bytes.Clone(data)
			clear(zeroed[at:min(at+sectorBytes, len(data))])
			if !yield(fmt.Sprint("sector at ", at, " zeroed"), zeroed) {
				return
			}
		}
		for size := 0; size < used; size += 4 {
			if !yield(fmt.Sprint("truncated to ", size), data[:size]) {
				return
			}
		}
	}
}

// bitStride is 1 in the integration tests. Otherwise it is a prime, so that every position in a
// byte is covered.
var bitStride = 13

// This flips bits of a data directory, zeroes each sector, and truncates and deletes each file. The
// store must either refuse the directory or lose nothing.
func TestCorruptionIsRefusedOrSurvived(t *testing.T) {
	for name, create := range histories {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newStore(t)
			create(s)
			s.close()
			want := mustRead(t, s.dir)
			refused := 0
			check := func(path, fault string) {
				got, err := read(s.dir)
				switch {
				case errors.Is(err, ErrCorrupt):
					refused++
				case err != nil && filepath.Base(path) == IdentityFile:
					refused++ // as a foreign directory or format
				case err != nil:
					t.Errorf("%s, %s: got %v, want ErrCorrupt", path, fault, err)
				case !hasAllOf(got, want):
					t.Errorf("%s, %s: accepted with the end %+v and the state %v", path, fault, got.End(), got.state)
				}
			}
			for _, path := range storedFiles(t, s.dir) {
				intact := readFile(t, path)
				for fault, data := range corruptions(intact, bitStride) {
					writeFile(t, path, data)
					check(path, fault)
				}
				must(t, os.Remove(path))
				check(path, "deleted")
				writeFile(t, path, intact)
			}
			if refused == 0 {
				t.Error("nothing was refused")
			}
		})
	}
}

// No checksum covers a record's type.
func TestChangedRecordTypeIsRefusedOrSurvived(t *testing.T) {
	for name, create := range histories {
		t.Run(name, func(t *testing.T) {
			s := newStore(t)
			create(s)
			s.close()
			want := mustRead(t, s.dir)
			for _, path := range logFiles(t, s.dir) {
				intact := readFile(t, path)
				for offset := range typeOffsets(intact) {
					for newType := range byte(7) {
						data := bytes.Clone(intact)
						data[offset] = newType
						writeFile(t, path, data)
						if got, err := read(s.dir); err == nil && !hasAllOf(got, want) {
							t.Errorf("%s: type %d was accepted for %d at %d", path, newType, intact[offset], offset)
						}
					}
				}
				writeFile(t, path, intact)
			}
		})
	}
}

// typeOffsets yields the offset of each record's type in a log file. A record has a length in eight
// bytes, and is padded to a multiple of eight. Its type is the first field.
func typeOffsets(file []byte) iter.Seq[int] {
	return func(yield func(int) bool) {
		for at := 0; at+8 < len(file); {
			length := int(file[at]) | int(file[at+1])<<8
			if length == 0 || !yield(at+8+1) {
				return
			}
			at += 8 + (length+7)/8*8
		}
	}
}

// Each subset of the sectors of an unacknowledged write may have reached the disk.
func TestTornWriteIsSurvived(t *testing.T) {
	s := newStore(t)
	s.write(3, 2, 5)
	before := image(t, s.dir)
	must(t, s.Save(hardState(4, 0, 3), []*raftpb.Entry{entry(4, 6, 700), entry(4, 7, 900)}))
	s.close()
	written := readFile(t, logFiles(t, s.dir)[0])
	first := len(bytes.TrimRight(readFile(t, logFiles(t, before)[0]), "\x00")) / sectorBytes

	const sectors = 5
	for subset := range 1 << sectors {
		dir := image(t, before)
		path := logFiles(t, dir)[0]
		data := readFile(t, path)
		for i := range sectors {
			if at := (first + i) * sectorBytes; subset&(1<<i) != 0 {
				copy(data[at:at+sectorBytes], written[at:])
			}
		}
		writeFile(t, path, data)

		c := mustRead(t, dir)
		end := c.End()
		if end.Index < 5 || c.state.GetTerm() < end.Term {
			t.Errorf("sectors %b: the log ends at %+v in term %d", subset, end, c.state.GetTerm())
		}
		recovered := reopen(t, dir, Options{})
		recovered.write(5, end.Index+1, end.Index+1)
		recovered.close()
		wantEnd(t, dir, Position{5, end.Index + 1})
	}
}

// Without the term in the mark, the longer old log would pass.
func TestLostOverwriteIsRefused(t *testing.T) {
	s := newStore(t)
	s.write(3, 2, 9)
	must(t, s.Save(hardState(4, 2, 1), nil))
	old := readFile(t, logFiles(t, s.dir)[0])
	s.write(4, 4, 5)
	s.close()
	writeFile(t, logFiles(t, s.dir)[0], old)
	if _, err := read(s.dir); !errors.Is(err, ErrCorrupt) {
		t.Errorf("got %v, want ErrCorrupt", err)
	}
}

// Each kind of write must move the mark, and so must a restart after a crash that left it behind.
func TestLostWriteIsRefused(t *testing.T) {
	for name, write := range map[string]func(testStore){
		"a term":   func(s testStore) { must(s.t, s.Save(hardState(5, 0, 1), nil)) },
		"a vote":   func(s testStore) { must(s.t, s.Save(hardState(4, 1, 1), nil)) },
		"an entry": func(s testStore) { must(s.t, s.Save(nil, []*raftpb.Entry{entry(4, 6, 1)})) },
	} {
		for _, restart := range []bool{false, true} {
			s := newStore(t)
			s.write(3, 2, 5)
			must(t, s.Save(hardState(4, 0, 1), nil))
			markPath := filepath.Join(s.dir, MarkFile)
			logPath := logFiles(t, s.dir)[0]
			oldMark := readFile(t, markPath)
			oldLog := readFile(t, logPath)
			write(s)
			s.close()
			if restart {
				writeFile(t, markPath, oldMark)
				reopen(t, s.dir, Options{}).close()
			}
			writeFile(t, logPath, oldLog)
			if _, err := read(s.dir); !errors.Is(err, ErrCorrupt) {
				t.Errorf("%s, restart=%v: got %v, want ErrCorrupt", name, restart, err)
			}
		}
	}
}

func TestIdentityWithoutChecksumIsRefused(t *testing.T) {
	dir := tempDir(t)
	writeFile(t, filepath.Join(dir, IdentityFile), fmt.Appendf(nil, `{"lkactor_member":%d,"id":1}`, member.Format))
	if _, err := readIdentity(dir); !errors.Is(err, ErrCorrupt) {
		t.Errorf("got %v, want ErrCorrupt", err)
	}
}
