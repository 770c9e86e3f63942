package conformance

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// TestN11_ExactlyTheDeadlocksAreBroken checks the engine against an oracle that knows nothing of
// cycles or needs. After each command, every session must be able to finish. Just before its abort,
// a victim must not be. A paused pool counts as one that will get room for all its jobs (N16).
func TestN11_ExactlyTheDeadlocksAreBroken(t *testing.T) {
	t.Parallel()
	victims := 0
	cycles := uint64(0)
	checkLiveLogs(t, 70, func(log []*pb.Command) error {
		o := oracle{
			holders: map[string][]lease.Entry{},
			waiters: map[string][]lease.Entry{},
			sizes:   map[string]uint32{},
		}
		var err error
		m := newLive()
		m.Observe(machine.Observer{Event: func(e *lease.Event) {
			if e.Type == lease.EventDeadlock {
				victims++
				if !slices.Contains(o.neverFinish(), e.Client.ID) {
					err = errors.Join(err, fmt.Errorf("victim %s could have finished", e.Client.ID))
				}
			}
			if size, ok := o.sizes[e.Lock]; ok && e.Type == lease.EventGranted && e.Limit != 0 && e.Limit != size {
				err = errors.Join(err, fmt.Errorf("a lease records the limit %d under the size %d", e.Limit, size))
			}
			o.record(e)
		}})
		for i, cmd := range log {
			m.Apply(cmd)
			if waiting := o.neverFinish(); len(waiting) > 0 {
				err = errors.Join(err, fmt.Errorf("sessions %v wait forever", waiting))
			}
			if err != nil {
				return fmt.Errorf("command %d: %w", i, err)
			}
		}
		cycles += m.Stats().Cycles
		return nil
	})
	t.Logf("%d searches found a cycle, and %d sessions were aborted", cycles, victims)
	if victims == 0 {
		t.Error("the logs have no deadlock")
	}
}

// An oracle has the holders, the queue and the stored size of each lock.
type oracle struct {
	holders, waiters map[string][]lease.Entry
	sizes            map[string]uint32
}

func (o oracle) record(e *lease.Event) {
	isOwn := func(other lease.Entry) bool { return other.Client == e.Client }
	switch e.Type {
	case lease.EventQueued:
		o.waiters[e.Lock] = slices.Insert(o.waiters[e.Lock], max(0, int(e.Position)-1), e.Entry)
	case lease.EventWithdrawn:
		o.waiters[e.Lock] = slices.DeleteFunc(o.waiters[e.Lock], isOwn)
	case lease.EventGranted:
		o.waiters[e.Lock] = slices.DeleteFunc(o.waiters[e.Lock], isOwn)
		o.holders[e.Lock] = append(o.holders[e.Lock], e.Entry)
	case lease.EventLeaseEnded:
		o.holders[e.Lock] = slices.DeleteFunc(o.holders[e.Lock], isOwn)
	case lease.EventSizeSet:
		o.sizes[e.Lock] = e.Detail.Size.Slots
	case lease.EventSizeRemoved:
		delete(o.sizes, e.Lock)
	}
}

// neverFinish lets every session that is not waiting finish and release its locks, until nothing
// moves. It returns the IDs of the sessions that still wait then, and does not change o.
func (o oracle) neverFinish() []string {
	queues := maps.Clone(o.waiters)
	waiting := map[string]bool{}
	for _, queue := range queues {
		for _, w := range queue {
			waiting[w.Client.ID] = true
		}
	}
	hasFinished := func(holder lease.Entry) bool { return !waiting[holder.Client.ID] }
	for moved := true; moved; {
		moved = false
		for lock, queue := range queues {
			if len(queue) > 0 && o.canJoin(queue[0], slices.DeleteFunc(slices.Clone(o.holders[lock]), hasFinished)) {
				delete(waiting, queue[0].Client.ID)
				queues[lock] = queue[1:]
				moved = true
			}
		}
	}
	return slices.Sorted(maps.Keys(waiting))
}

// canJoin reports whether a request can be granted beside the given holders (L1, N11, N16).
func (o oracle) canJoin(request lease.Entry, holders []lease.Entry) bool {
	if len(holders) == 0 {
		return true
	}
	limit := request.Limit
	if size, ok := o.sizes[request.Lock]; ok && limit > 0 {
		limit = size
	}
	hasRoom := limit == 0 || uint32(len(holders)) < limit
	return request.Mode == lease.Shared && holders[0].Mode == lease.Shared && hasRoom
}
