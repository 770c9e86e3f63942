package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/files"
	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
)

// firstTerm is the term of a cluster's first snapshot. It is above every type of entry in the log,
// which lets scan.add tell a record with Raft's state from one with an entry: the two encode the
// term and the type in the same field.
const firstTerm = 2

// Options configures [Open]. All fields are optional.
type Options struct {
	// Check can refuse the directory before anything is written to it. It may be called twice.
	Check func(*Contents) error
	// Disk must call write, which appends to the log and syncs it. Tests use it to delay or fail
	// the write, or to crash before or after it.
	Disk func(write func() error) error
}

// A Store is an open data directory. It keeps the entries since the previous snapshot in memory,
// and serves them as a raft.Storage.
//
// Its methods must not be called concurrently, unless they say otherwise. After a method has failed
// to write to the log, the caller may only call Close.
type Store struct {
	raft.Storage // memory, without the methods that change it

	dir      string
	lock     *dirLock
	log      *logWriter
	logDir   fs.FileInfo // the log keeps this directory open
	memory   *raft.MemoryStorage
	state    *raftpb.HardState
	snapshot Snapshot // the newest
	failed   bool     // a write to the log has failed

	janitor     *janitor
	stopJanitor context.CancelFunc
	janitorErr  chan error // receives the janitor's failure, if any, and is then closed
}

// Open opens a data directory, creating it if necessary, and returns what it holds. A new directory
// is complete only after [Store.SetIdentity]. If Open refuses a directory, it leaves it unchanged.
func Open(dir string, o Options) (_ *Store, _ *Contents, err error) {
	if o.Check == nil {
		o.Check = func(*Contents) error { return nil }
	}
	if o.Disk == nil {
		o.Disk = func(write func() error) error { return write() }
	}
	if dir == "" {
		return nil, nil, errors.New(`the name of the data directory is empty; use "." for the working directory`)
	}
	dir, err = absolute(dir) // the working directory may change
	if err != nil {
		return nil, nil, err
	}

	// Taking the lock creates a file, so first make sure that this is a data directory.
	id, err := readIdentity(dir)
	if err == nil && id.ID == 0 {
		err = o.Check(&Contents{Members: new(member.Table)})
	}
	if err != nil {
		return nil, nil, err
	}
	if err := files.MakeDir(dir); err != nil {
		return nil, nil, err
	}
	lock, err := lockDir(dir, false)
	if err != nil {
		return nil, nil, err
	}

	s := &Store{dir: dir, lock: lock}
	c, err := readOrCreate(dir)
	if err == nil {
		err = o.Check(c)
	}
	if err == nil {
		err = s.open(c, o)
	}
	if err != nil {
		return nil, nil, errors.Join(err, lock.Close())
	}
	return s, c, nil
}

// Create is like Open, but refuses a directory that is not new.
func Create(dir string) (*Store, error) {
	notEmpty := fmt.Errorf("%s is not empty; choose a new directory", dir)
	if _, err := os.Stat(filepath.Join(dir, IdentityFile)); err == nil {
		return nil, notEmpty // even if it is corrupt or in use
	}
	s, _, err := Open(dir, Options{Check: func(c *Contents) error {
		if c.Identity.ID != 0 {
			return notEmpty
		}
		return nil
	}})
	return s, err
}

// readOrCreate returns the contents of a locked directory. It gives a new one an empty log.
func readOrCreate(dir string) (*Contents, error) {
	id, err := readIdentity(dir)
	if err != nil {
		return nil, err
	}
	if id.ID != 0 {
		return readContents(dir, id)
	}
	if err := createLog(dir); err != nil {
		return nil, err
	}
	c, err := readContents(dir, id)
	if err == nil && c.HasCluster() {
		return nil, corrupt(dir, errors.New(IdentityFile+" is missing"))
	}
	return c, err
}

// open prepares a verified directory for writing.
func (s *Store) open(c *Contents, o Options) (err error) {
	if err := s.removeTemporaryFiles(); err != nil {
		return err
	}
	pid := strconv.Itoa(os.Getpid())
	if err := files.Replace(filepath.Join(s.dir, pidFile), []byte(pid)); err != nil {
		return err
	}

	s.state = c.state
	s.snapshot = c.Snapshot
	s.memory = raft.NewMemoryStorage()
	s.Storage = s.memory
	if c.Snapshot.Index > 0 {
		// A process that crashed may not have synced the snapshot's name.
		if err := files.SyncDir(s.snapshotDir()); err != nil {
			return err
		}
		if err := s.memory.ApplySnapshot(c.Snapshot.Metadata()); err != nil {
			return err
		}
	}
	if err := s.memory.Append(c.Entries); err != nil {
		return err
	}
	s.logDir, err = os.Stat(filepath.Join(s.dir, LogDir))
	if err != nil {
		return err
	}
	s.log, err = openLog(s.dir, c, o.Disk)
	if err != nil {
		return s.logError(err)
	}

	s.janitor = &janitor{
		dir:         s.dir,
		markFile:    s.log.markFile,
		markChanged: s.log.markChanged,
		retention:   make(chan retention, 1),
	}
	var ctx context.Context
	ctx, s.stopJanitor = context.WithCancel(context.Background())
	s.janitorErr = make(chan error, 1)
	go func() {
		defer close(s.janitorErr)
		if err := s.janitor.run(ctx); err != nil {
			s.janitorErr <- err
		}
	}()
	return nil
}

// removeTemporaryFiles deletes the unfinished snapshots and log files that a crash has left.
func (s *Store) removeTemporaryFiles() error {
	for _, dir := range []string{SnapshotDir, LogDir} {
		paths, err := listFiles(filepath.Join(s.dir, dir), stagedSuffix)
		if err != nil {
			return err
		}
		for _, path := range paths {
			if err := os.Remove(path); err != nil {
				return err
			}
		}
	}
	return nil
}

// Dir returns the absolute path of the directory. It is safe for concurrent use.
func (s *Store) Dir() string { return s.dir }

func (s *Store) snapshotDir() string { return filepath.Join(s.dir, SnapshotDir) }

// Failed returns a channel that receives an error if work in the background fails. The caller must
// then stop using the store.
func (s *Store) Failed() <-chan error { return s.janitorErr }

// CheckNotMoved returns an error if the directory has been moved, replaced or emptied. Call it
// before changing a file by its path, which may now lead into a restored directory. It is safe for
// concurrent use.
func (s *Store) CheckNotMoved() error {
	// Unlike the janitor, do not look at the mark. After each stat of a file, Linux gives its next
	// write a new modification time, which would slow down every write to the log.
	return s.janitor.checkSameFile(filepath.Join(s.dir, LogDir), s.logDir)
}

// logError returns err with the name of the log, and remembers that the log has failed.
func (s *Store) logError(err error) error {
	if err == nil {
		return nil
	}
	s.failed = true
	return fmt.Errorf("writing to %s: %w", filepath.Join(s.dir, LogDir), err)
}

// SetIdentity durably replaces the identity. It may run concurrently with the other methods.
func (s *Store) SetIdentity(id member.Identity) error {
	if err := s.CheckNotMoved(); err != nil {
		return err
	}
	return writeIdentity(s.dir, id)
}

// RecordRollback durably records why this member must never take part in its cluster again.
func (s *Store) RecordRollback(reason error) error {
	if err := s.CheckNotMoved(); err != nil {
		return err
	}
	return files.Replace(filepath.Join(s.dir, rollbackFile), []byte(reason.Error()))
}

// InitialState implements raft.Storage.
func (s *Store) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	return s.state, s.snapshot.Members.ConfState(), nil
}

// Commit returns the index of the last entry that is known to be committed.
func (s *Store) Commit() uint64 { return s.state.GetCommit() }

// Newest returns the newest snapshot. Its Index is 0 if there is none.
func (s *Store) Newest() Snapshot { return s.snapshot }

// Save stores Raft's state and appends entries, which may overwrite the end of the log. Either may
// be empty. Everything but the commit index is durable when Save returns.
func (s *Store) Save(state *raftpb.HardState, entries []*raftpb.Entry) error {
	if raft.IsEmptyHardState(state) && len(entries) == 0 {
		return nil
	}
	// A write to a deleted file would succeed, but be lost. And any write can fill the log's file,
	// after which the library creates the next file by its path.
	if err := s.CheckNotMoved(); err != nil {
		return err
	}
	if len(entries) > 0 {
		if err := s.prepareOverwrite(entries[0].GetIndex()); err != nil {
			return s.logError(err)
		}
	}
	if err := s.log.save(state, entries); err != nil {
		return s.logError(err)
	}
	if !raft.IsEmptyHardState(state) {
		s.state = state
	}
	return s.memory.Append(entries)
}

// prepareOverwrite lowers the mark if the log has entries from an index onward. After a crash, the
// overwritten entries would otherwise look as if they had been lost.
func (s *Store) prepareOverwrite(index uint64) error {
	if index > s.log.mark.Last.Index {
		return nil
	}
	if index <= s.Commit() {
		return fmt.Errorf("refusing to overwrite entry %d, which is committed", index)
	}
	term, err := s.memory.Term(index - 1)
	if err != nil {
		return err
	}
	return s.log.lowerMark(Position{Term: term, Index: index - 1})
}

// Sync makes the commit index durable.
func (s *Store) Sync() error { return s.logError(s.log.sync()) }

// Bootstrap stores the first snapshot of a new cluster in an empty store.
func (s *Store) Bootstrap(founders []member.Member, writeState func(io.Writer) error) error {
	first := Position{Term: firstTerm, Index: 1}
	staged, err := s.stage(first, &member.Table{Members: founders}, writeState)
	if err != nil {
		return err
	}
	// A crash must not leave a term without the snapshot, because the member would then wait for a
	// leader forever. After a crash in the other order, Open takes the term from the snapshot.
	if err := s.replaceLog(staged); err != nil {
		return err
	}
	return s.Save(hardState(first.Term, 0, first.Index), nil)
}

func (s *Store) stage(at Position, members *member.Table, writeState func(io.Writer) error) (Snapshot, error) {
	if err := s.CheckNotMoved(); err != nil {
		return Snapshot{}, err
	}
	return stageSnapshot(s.snapshotDir(), func(out io.Writer) error {
		return encodeSnapshot(out, Snapshot{Position: at, Members: members}, writeState)
	})
}

// WriteSnapshot durably writes the state after an entry that has been saved and committed. It is
// safe for concurrent use. The caller must pass the result to [Store.Compact].
func (s *Store) WriteSnapshot(at Position, members *member.Table, writeState func(io.Writer) error) (Snapshot, error) {
	staged, err := s.stage(at, members, writeState)
	if err != nil {
		return Snapshot{}, err
	}
	return staged.publish()
}

// Compact makes a result of WriteSnapshot the newest snapshot. It keeps the previous one and the
// entries after that, in case the newest turns out to be corrupt.
func (s *Store) Compact(written Snapshot) error {
	previous := s.snapshot
	if written.Index <= previous.Index {
		return nil // the leader has sent a newer one meanwhile; the next prune deletes this one
	}
	if err := s.log.recordSnapshot(written); err != nil {
		return s.logError(err)
	}
	s.snapshot = written
	if _, err := s.memory.CreateSnapshot(written.Index, written.Members.ConfState(), nil); err != nil {
		return err
	}
	if err := s.memory.Compact(previous.Index); err != nil && !errors.Is(err, raft.ErrCompacted) {
		return err
	}
	return s.retain(previous.Index)
}

// retain deletes, in the background, what precedes the snapshot at an index.
func (s *Store) retain(index uint64) error {
	if err := s.log.wal.ReleaseLockTo(index + 1); err != nil {
		return s.logError(err)
	}
	s.janitor.retain(retention{previous: index, newest: s.snapshot.Index})
	return nil
}

// OpenSnapshot verifies and opens the file of the snapshot at an index, for another member's
// ReceiveSnapshot. It is safe for concurrent use.
func (s *Store) OpenSnapshot(index uint64) (io.ReadCloser, error) {
	path := snapshotPath(s.snapshotDir(), index)
	if _, err := verifySnapshot(path); err != nil {
		return nil, err
	}
	return os.Open(path)
}

// ReceiveSnapshot copies and verifies a snapshot file. It is safe for concurrent use. The caller
// may pass the result to [Store.Install], and must call its Discard method afterwards.
func (s *Store) ReceiveSnapshot(in io.Reader) (Snapshot, error) {
	if err := s.CheckNotMoved(); err != nil {
		return Snapshot{}, err
	}
	return stageSnapshot(s.snapshotDir(), func(out io.Writer) error {
		_, err := io.Copy(out, in)
		return err
	})
}

// Install replaces the whole log with a received snapshot. The state is Raft's from the same Ready,
// and may be empty. The caller must still pass it to Save.
func (s *Store) Install(received Snapshot, state *raftpb.HardState) error {
	// The leader's term must be durable before the snapshot, but its commit index only afterwards.
	if !raft.IsEmptyHardState(state) {
		if err := s.Save(hardState(state.GetTerm(), state.GetVote(), s.Commit()), nil); err != nil {
			return err
		}
	}
	return s.replaceLog(received)
}

// replaceLog makes a staged snapshot the newest, and drops all entries. Renaming the file decides
// the matter: after a crash, Open completes the remaining steps.
func (s *Store) replaceLog(staged Snapshot) error {
	if err := s.prepareOverwrite(staged.Index + 1); err != nil {
		return s.logError(err)
	}
	published, err := staged.publish()
	if err != nil {
		return err
	}
	if err := s.log.recordSnapshot(published); err != nil {
		return s.logError(err)
	}
	if err := s.log.moveMark(published.Position); err != nil {
		return s.logError(err)
	}
	s.snapshot = published
	if err := s.memory.ApplySnapshot(published.Metadata()); err != nil {
		return err
	}
	return s.retain(published.Index)
}

// Close syncs the log, unless it has failed, and releases the directory. It must be called once.
func (s *Store) Close() error {
	s.stopJanitor()
	janitorErr := <-s.janitorErr
	closeErr := s.log.close(!s.failed)
	if s.failed {
		closeErr = nil // it only repeats the failure
	}
	unlockErr := s.lock.Close()
	return cmp.Or(janitorErr, closeErr, unlockErr)
}
