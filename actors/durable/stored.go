package durable

import (
	"errors"

	"github.com/hashicorp/raft"
)

// A storedState describes a data directory as it was before Raft started.
type storedState struct {
	// hasCluster reports whether the member belongs to a cluster for good.
	hasCluster bool
	// servers is the latest configuration.
	servers []raft.Server
	// end is the position of the last entry.
	end Position
	// committed is an index up to which the log is known to be committed.
	committed uint64
}

// readStoredState checks the snapshots, and reads what a member must know before it starts Raft.
func (j *Journal) readStoredState() (storedState, error) {
	snapshots, err := listSnapshots(j.dir)
	if err != nil {
		return storedState{}, err
	}
	if err := checkNewestSnapshot(j.dir, j.self, snapshots, j.store); err != nil {
		return storedState{}, err
	}
	state := storedState{servers: j.self.Initial}
	for _, s := range snapshots {
		if s.err == nil {
			state.servers = s.meta.Configuration.Servers
			state.end = s.Position
			break
		}
		j.logger.Warn("ignoring a corrupt snapshot", "error", s.err)
	}
	j.snapshots.setNewest(state.end)
	if j.options.Cluster != nil {
		if err := j.readStoredLog(&state); err != nil {
			return storedState{}, err
		}
	}

	hasState, err := j.hasRaftState()
	// A list of several initial members is tentative until Raft has started with it.
	state.hasCluster = hasState || j.self.hasCluster() && len(j.self.Initial) <= 1
	return state, err
}

// readStoredLog updates the state from a snapshot with the entries that follow it.
func (j *Journal) readStoredLog(state *storedState) error {
	applied, err := j.store.GetUint64([]byte(appliedKey))
	if err != nil {
		return err
	}
	state.committed = max(applied, state.end.Index)

	first, _ := j.store.FirstIndex() // the store keeps its bounds in memory
	last, _ := j.store.LastIndex()
	var previous Position // of the last command that counts
	for index := max(first, state.end.Index+1); index <= last; index++ {
		var l raft.Log
		if err := j.store.GetLog(index, &l); err != nil {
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
