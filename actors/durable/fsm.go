package durable

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/sequencer/history"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// entryOverheadBytes approximates what the log store adds to each entry.
const entryOverheadBytes = 128

// errStaleTerm is the result of an entry that was stamped in one term and logged in a later one,
// because its proposer lost and regained leadership in between. Every member ignores such an entry,
// since its timestamps come from an outdated clock.
var errStaleTerm = notLogged(errors.New("it was stamped in an earlier term"))

// An fsm applies committed entries to the sequencer. Raft calls it from one goroutine.
type fsm struct {
	journal *Journal

	received time.Time // see sequencer.Term.Since (E5)
	logBytes int       // applied since the last snapshot was requested
	err      error     // the first failure, after which nothing is applied

	applying atomic.Uint64                // the index of the entry that is being applied, or 0
	proposed atomic.Pointer[encodedEntry] // this member's latest entry, which needs no decoding

	mu        sync.Mutex    // guards the following fields
	termStart *pb.TermStart // the last one applied, or nil
	skipped   []Skip
}

type encodedEntry struct {
	*pb.LogEntry
	data []byte
}

var _ raft.ConfigurationStore = (*fsm)(nil)

// Apply implements raft.FSM. It returns nil or an error. An entry that cannot be applied stops the
// engine.
func (f *fsm) Apply(l *raft.Log) any {
	if f.err != nil {
		return f.err
	}
	j := f.journal
	f.applying.Store(l.Index)
	defer f.applying.Store(0)
	end := j.tasks.begin(taskApply)
	defer end()

	id := skipFor(l)
	err := f.apply(l, id)
	if err != nil && err != errStaleTerm {
		f.err = fmt.Errorf("%v: %w", id, err)
		j.fail(f.err)
		return f.err
	}

	f.logBytes += len(l.Data) + entryOverheadBytes
	if f.logBytes >= j.snapshots.interval() {
		f.logBytes = 0
		select {
		case j.snapshotDue <- struct{}{}:
		default:
		}
	}
	return err
}

// backlog returns the number of entries that wait behind the one being applied. It is safe for
// concurrent use.
func (f *fsm) backlog() uint64 {
	queued := f.journal.raft.AppliedIndex()
	current := f.applying.Load()
	if current == 0 {
		return 0
	}
	return queued - min(current, queued)
}

func (f *fsm) apply(l *raft.Log, id Skip) error {
	received := f.journal.receipts.take(l.Index)
	if skipped, err := f.skip(id); skipped || err != nil {
		return err
	}
	entry, err := decodeEntry(l, f.proposed.Load())
	if err != nil {
		return err
	}
	p := entry.GetProposal()
	if p == nil {
		return f.applyTermStart(entry.GetTermStart())
	}
	// A new leader resumes the clock from the last timestamp, and an empty proposal has none.
	if len(p.Commands) > 0 && received.After(f.received) {
		f.received = received
	}
	return f.applyProposal(p, id)
}

// decodeEntry returns the content of a log entry, or errStaleTerm if the entry must be ignored. If
// known is not nil and has the same bytes, decodeEntry returns its content without decoding.
func decodeEntry(l *raft.Log, known *encodedEntry) (*pb.LogEntry, error) {
	entry := new(pb.LogEntry)
	if known != nil && bytes.Equal(known.data, l.Data) {
		entry = known.LogEntry
	} else {
		err := proto.Unmarshal(l.Data, entry)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
		}
	}
	if entry.Kind == nil {
		return nil, errors.New("unknown kind of entry; upgrade lkactor")
	}
	stampedTerm := entry.GetProposal().GetTerm()
	if start := entry.GetTermStart(); start != nil {
		stampedTerm = start.Term
	}
	if stampedTerm != l.Term {
		return nil, errStaleTerm
	}
	return entry, nil
}

func (f *fsm) applyProposal(p *pb.Proposal, id Skip) error {
	j := f.journal
	if j.history == nil {
		return j.replica.Apply(id.String(), p)
	}
	if err := f.prepareHistory(p); err != nil {
		return err
	}
	if err := j.replica.Apply(id.String(), p); err != nil {
		return err
	}
	j.history.Append(p)
	return nil
}

// prepareHistory starts a new history file if p needs one.
func (f *fsm) prepareHistory(p *pb.Proposal) error {
	j := f.journal
	if !j.history.NeedsFile(p) {
		return nil
	}
	state, err := j.replica.Snapshot()
	if err != nil {
		return err
	}
	cluster := j.identity().Cluster.String()
	write := func(w io.Writer) error { return history.WriteStart(w, cluster, state) }
	j.history.StartFile(p.Applied, write, state.Close)
	return nil
}

func (f *fsm) applyTermStart(start *pb.TermStart) error {
	j := f.journal
	<-j.joined
	// Compare only with the current leader: an earlier one may have run before Options.Skip was
	// set.
	ours := f.skips()
	theirs := skipsFromProto(start.Skipped)
	if start.Term == j.raft.CurrentTerm() && !slices.Equal(ours, theirs) {
		return fmt.Errorf("the leader skips %v, but this member skips %v; set the same Options.Skip on all members",
			theirs, ours)
	}
	f.mu.Lock()
	f.termStart = start
	f.mu.Unlock()
	j.lead(start.Term, f.received)
	return nil
}

// currentTerm returns the first entry of Raft's current term, or nil if it has not been applied.
// It is safe for concurrent use.
func (f *fsm) currentTerm() *pb.TermStart {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.termStart.GetTerm() != f.journal.raft.CurrentTerm() {
		return nil
	}
	return f.termStart
}

// Snapshot implements raft.FSM. The state is copied later, in steps, while requests continue.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if f.err != nil {
		return nil, f.err
	}
	state, err := f.journal.replica.Snapshot()
	if err != nil {
		return nil, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	header := &pb.SnapshotHeader{Format: formatVersion, TermStart: f.termStart, Skipped: skipsToProto(f.skipped)}
	return &fsmSnapshot{journal: f.journal, header: header, state: state}, nil
}

// Restore implements raft.FSM.
func (f *fsm) Restore(in io.ReadCloser) error {
	header, state, err := readSnapshot(in, 0)
	if err != nil {
		return err
	}
	if err := f.journal.replica.Restore(state); err != nil {
		return err
	}
	f.received = time.Now()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.termStart = header.TermStart
	f.skipped = skipsFromProto(header.Skipped)
	return nil
}

// StoreConfiguration implements raft.ConfigurationStore. Without it, Raft refuses to take a
// snapshot while the last entry is a membership change.
func (f *fsm) StoreConfiguration(uint64, raft.Configuration) {}
