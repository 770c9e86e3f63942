package durable

import (
	"errors"

	"github.com/hashicorp/raft"

	"github.com/leasekeeper/lkactor/actors/durable/internal/disk"
)

// termKey is where Raft keeps its current term in the log store.
const termKey = "CurrentTerm"

// A storedState describes a data directory as it was before Raft started.
type storedState struct {
	// hasCluster reports whether the member belongs to a cluster for good.
	hasCluster bool
	// servers is the latest configuration.
	servers []raft.Server
	// end is the position of the last entry.
	end Position
	// snapshot is the position of the newest intact snapshot, and ignored says what is wrong with
	// each newer one.
	snapshot Position
	ignored  []error
	// committed is an index up to which the log is known to be committed.
	committed uint64
}

// readStoredState reads what a member must know before it starts Raft. It changes nothing.
func readStoredState(dir string, self memberIdentity, log *disk.Store) (storedState, error) {
	snapshots, err := listSnapshots(dir)
	if err != nil {
		return storedState{}, err
	}
	state := storedState{servers: self.Initial}
	for _, s := range snapshots {
		if s.err == nil {
			state.servers = s.meta.Configuration.Servers
			state.snapshot = s.Position
			break
		}
		state.ignored = append(state.ignored, s.err)
	}
	state.end = state.snapshot
	if err := state.readLog(log); err != nil {
		return storedState{}, err
	}

	term, err := log.GetUint64([]byte(termKey))
	hasStarted := term > 0 || state.end.Index > 0
	// A list of several initial members is tentative until Raft has started with it.
	isFinal := self.hasCluster() && len(self.Initial) <= 1
	state.hasCluster = hasStarted || isFinal
	return state, err
}

// readLog updates the state from a snapshot with the entries that follow it.
func (state *storedState) readLog(log *disk.Store) error {
	applied, err := log.GetUint64([]byte(appliedKey))
	if err != nil {
		return err
	}
	state.committed = max(applied, state.end.Index)

	first, _ := log.FirstIndex() // the store keeps its bounds in memory
	last, _ := log.LastIndex()
	var previous Position // of the last command that counts
	for index := max(first, state.end.Index+1); index <= last; index++ {
		var l raft.Log
		if err := log.GetLog(index, &l); err != nil {
			return err
		}
		state.end = Position{l.Term, l.Index}
		if l.Type == raft.LogConfiguration {
			state.servers = raft.DecodeConfiguration(l.Data).Servers
		}
		if l.Type != raft.LogCommand {
			continue
		}
		entry, err := decodeEntry(&l, nil)
		if errors.Is(err, errStaleTerm) {
			continue
		}
		// A leader logs a proposal only after it has applied its previous entry of that term. Any
		// other error is reported when the entry is applied.
		if entry.GetProposal() != nil && previous.Term == l.Term {
			state.committed = max(state.committed, previous.Index)
		}
		previous = state.end
	}
	return nil
}
