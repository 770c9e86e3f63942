package apply

import (
	"fmt"
	"io"
	"runtime/debug"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/machine"
)

// Replay returns the state after all entries of a stopped member, except those in skip. It needs
// neither Raft nor a running engine, so a data directory can be verified or backed up offline.
func Replay(c *store.Contents, skip []sequencer.EntryID) (*machine.Machine, error) {
	state := machine.NewLive()
	if c.Snapshot.Index > 0 {
		err := c.Snapshot.ReadState(func(in io.Reader) (err error) {
			_, state, err = readState(in, 0)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	for _, e := range c.Entries {
		if e.GetType() != raftpb.EntryNormal || len(e.Data) == 0 {
			continue
		}
		id := idOf(e)
		skipped, err := mustSkip(skip, id)
		if err == nil && !skipped {
			err = replayEntry(state, e)
		}
		if err != nil {
			return nil, &sequencer.EntryError{Entry: id, Err: err}
		}
	}
	return state, nil
}

// replayEntry applies an entry as a follower would.
func replayEntry(state *machine.Machine, e *raftpb.Entry) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = &sequencer.PanicError{Value: p, Stack: debug.Stack()}
		}
	}()

	entry, err := decodeEntry(e, nil)
	if err != nil {
		return err
	}
	p := entry.GetProposal()
	if p == nil {
		return nil
	}
	// A proposal says how many commands precede it.
	if applied := state.Stats().Applied; p.Applied != applied {
		return fmt.Errorf("%w: it follows command %d, but the state is at command %d",
			store.ErrCorrupt, p.Applied, applied)
	}
	for _, cmd := range p.Commands {
		resp := state.Apply(cmd)
		// The response to a client's request may be a rejection. Any other command responds only if
		// it has failed.
		if resp != nil && cmd.GetRequest() == nil {
			return resp.GetError()
		}
	}
	return nil
}
