package store

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/actors/durable/internal/files"
	"github.com/leasekeeper/lkactor/actors/durable/internal/filetest"
	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
)

const sectorBytes = 512

func TestMain(m *testing.M) {
	wal.SegmentSizeBytes = 4 << 10
	files.Sync = filetest.Sync
	ConfigureLog = filetest.ConfigureLog
	m.Run()
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

var tempDir = filetest.TempDir

var (
	founders = []member.Member{{ID: 1, Name: "a", Voter: true}, {ID: 2, Name: "b", Voter: true}}
	table    = &member.Table{Members: founders}
)

func writeState(w io.Writer) error {
	_, err := io.WriteString(w, "state\nwith two lines")
	return err
}

// A testStore is a store whose methods fail the test instead of returning errors.
type testStore struct {
	*Store
	t *testing.T
}

// newStore returns the store of a founder, whose log ends with its first snapshot.
func newStore(t *testing.T) testStore {
	s := reopen(t, tempDir(t), Options{})
	must(t, s.SetIdentity(member.Identity{Format: member.Format, Name: "a", ID: 1}))
	must(t, s.Bootstrap(founders, writeState))
	return s
}

func reopen(t *testing.T, dir string, o Options) testStore {
	t.Helper()
	s, _, err := Open(dir, o)
	must(t, err)
	return testStore{s, t}
}

func (s testStore) close() {
	s.t.Helper()
	must(s.t, s.Close())
}

func entry(term, index uint64, size int) *raftpb.Entry {
	return &raftpb.Entry{Term: &term, Index: &index, Data: bytes.Repeat([]byte{byte('a' + term)}, size)}
}

// write saves a range of entries of a term one by one, with a vote in that term.
func (s testStore) write(term, first, last uint64) {
	s.t.Helper()
	for index := first; index <= last; index++ {
		must(s.t, s.Save(hardState(term, 2, s.Commit()), []*raftpb.Entry{entry(term, index, 60)}))
	}
}

func (s testStore) commit(index uint64) {
	s.t.Helper()
	must(s.t, s.Save(hardState(s.state.GetTerm(), s.state.GetVote(), index), nil))
}

// takeSnapshot commits an entry, and compacts the log with a snapshot there.
func (s testStore) takeSnapshot(index uint64) {
	s.t.Helper()
	s.commit(index)
	term, err := s.Term(index)
	must(s.t, err)
	written, err := s.WriteSnapshot(Position{term, index}, table, writeState)
	must(s.t, err)
	must(s.t, s.Compact(written))
}

// install receives and installs a snapshot from the leader of a term.
func (s testStore) install(term uint64, at Position) error {
	var file bytes.Buffer
	must(s.t, encodeSnapshot(&file, Snapshot{Position: at, Members: table}, writeState))
	received, err := s.ReceiveSnapshot(&file)
	must(s.t, err)
	defer received.Discard()
	state := hardState(term, 0, at.Index)
	if err := s.Install(received, state); err != nil {
		return err
	}
	return s.Save(state, nil)
}

// read returns the contents of a directory, without locking it.
func read(dir string) (*Contents, error) {
	id, err := readIdentity(dir)
	if err != nil {
		return nil, err
	}
	return readContents(dir, id)
}

func mustRead(t *testing.T, dir string) *Contents {
	t.Helper()
	c, err := read(dir)
	must(t, err)
	return c
}

func wantEnd(t *testing.T, dir string, want Position) {
	t.Helper()
	if got := mustRead(t, dir).End(); got != want {
		t.Errorf("the log ends at %+v, want %+v", got, want)
	}
}

// hasAllOf reports whether got has the identity, the term, the vote and the entries of want. It may
// start from an earlier snapshot.
func hasAllOf(got, want *Contents) bool {
	sameVote := got.state.GetTerm() == want.state.GetTerm() && got.state.GetVote() == want.state.GetVote()
	extra := len(got.Entries) - len(want.Entries)
	if !sameVote || got.Identity.ID != want.Identity.ID || got.End() != want.End() || extra < 0 {
		return false
	}
	return slices.EqualFunc(got.Entries[extra:], want.Entries, func(a, b *raftpb.Entry) bool { return proto.Equal(a, b) })
}

// image returns a copy of a directory as a process that is killed now would leave it.
func image(t *testing.T, dir string) string {
	dest := filepath.Join(tempDir(t), "image")
	must(t, os.MkdirAll(filepath.Join(dest, LogDir), 0o700))
	must(t, os.MkdirAll(filepath.Join(dest, SnapshotDir), 0o700))
	for _, path := range storedFiles(t, dir) {
		data, err := os.ReadFile(path)
		if os.IsNotExist(err) {
			continue // the janitor has just deleted it
		}
		must(t, err)
		relative, err := filepath.Rel(dir, path)
		must(t, err)
		must(t, os.WriteFile(filepath.Join(dest, relative), data, 0o600))
	}
	return dest
}

// storedFiles returns the paths of the files that hold a member's state.
func storedFiles(t *testing.T, dir string) []string {
	snapshots, err := listSnapshots(filepath.Join(dir, SnapshotDir))
	must(t, err)
	return slices.Concat([]string{filepath.Join(dir, IdentityFile), filepath.Join(dir, MarkFile)},
		snapshots, logFiles(t, dir))
}

func logFiles(t *testing.T, dir string) []string {
	paths, err := filepath.Glob(filepath.Join(dir, LogDir, "*.wal"))
	must(t, err)
	return paths
}

func readFile(t *testing.T, path string) []byte {
	data, err := os.ReadFile(path)
	must(t, err)
	return data
}

func writeFile(t *testing.T, path string, data []byte) { must(t, os.WriteFile(path, data, 0o600)) }
