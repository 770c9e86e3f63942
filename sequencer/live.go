package sequencer

import (
	"time"

	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// liveState is the part of a Machine that plain logs do not need.
type liveState struct {
	version uint32     // the cluster version in force
	applied uint64     // the number of commands applied
	epoch   *time.Time // the wall-clock time at instant 0, for display only (E2); nil if unknown
	user    string     // the sender of the current command

	events    eventLog
	locks     lockIndex
	sessions  sessionIndex
	usage     map[string]usage // by user
	snapshots []*Snapshot      // in progress

	// The remaining fields serve only queries, and are not part of a snapshot (A6).
	problems  problems
	timelines timelines
	activity  activity
	examined  int // locks, holders and problems that queries examined since the last chargeRead
}

// makeLive turns a new machine into a live one. It does nothing if m is already live.
func (m *Machine) makeLive() {
	if m.live == nil {
		m.now = 0
		m.live = &liveState{version: 1, locks: newLockIndex(), sessions: newSessionIndex(), usage: map[string]usage{}}
	}
}

// Apply advances the clock to the command's time and executes it (E, N). It returns the response
// to a request, and nil for other commands. An invalid command returns an error response and has
// no other effect. Apply never waits, so it ignores poll timeouts.
func (m *Machine) Apply(cmd *pb.Command) *pb.Response {
	m.makeLive()
	m.live.applied++
	m.live.user = cmd.GetUser()
	if cmd.GetTime() > lease.MaxMagnitude {
		return request.Invalid("time", "must be at most 2^62").Response()
	}
	m.advance(lease.Instant(cmd.GetTime()))
	switch kind := cmd.GetKind().(type) {
	case *pb.Command_Request:
		return m.applyRequest(kind.Request, cmd.NewSessionId)
	case *pb.Command_Tick_:
		if wall := kind.Tick.GetWallTime(); wall.IsValid() {
			m.live.epoch = new(wall.AsTime().Add(-time.Duration(m.now)))
		}
	case *pb.Command_DropLocks_:
		m.dropLocks(kind.DropLocks.GetLocks())
	case *pb.Command_TokenFloor:
		if err := checkTokenFloor(lease.Token(kind.TokenFloor)); err != nil {
			return err.Response()
		}
		m.raiseFloor(lease.Token(kind.TokenFloor))
	case *pb.Command_ClusterVersion:
		if err := checkVersion(kind.ClusterVersion); err != nil {
			return err.Response()
		}
		m.live.version = max(m.live.version, kind.ClusterVersion)
	default:
		return request.Invalid("kind", "must be set").Response()
	}
	return nil
}

func (m *Machine) write(req *pb.WriteRequest) *pb.Response {
	cmd := lockactor.Command{Op: lockactor.Write, Key: req.Key, Value: req.Value, Token: lease.Token(req.Token)}
	if err := m.changeStore(req.Lock, cmd); err != nil {
		return err.Response()
	}
	return &pb.Response{Result: &pb.Response_Write{Write: &pb.WriteResponse{}}}
}

func (m *Machine) delete(req *pb.DeleteRequest) *pb.Response {
	cmd := lockactor.Command{Op: lockactor.Delete, Key: req.Key, Token: lease.Token(req.Token)}
	if err := m.changeStore(req.Lock, cmd); err != nil {
		return err.Response()
	}
	return &pb.Response{Result: &pb.Response_Delete{Delete: &pb.DeleteResponse{}}}
}

// changeStore forwards a Write or Delete to its lock (N12).
func (m *Machine) changeStore(name string, cmd lockactor.Command) *pb.Error {
	state := m.peekLock(name)
	if last := state.LastToken(); cmd.Token > last {
		return request.Invalid("token", "%d was never issued for lock %q, whose last token is %d", cmd.Token, name, last)
	}
	growth := m.storeGrowth(name, cmd.Key, cmd.Value)
	// If the lock has no record, only a token equal to the floor is accepted. Check that first,
	// because a rejected write must not create a record.
	if (m.locks.get(name) != nil || cmd.Token == m.floor) && m.askLock(m.ensureLock(name), cmd).OK {
		if l := m.locks.get(name); cmd.Op == lockactor.Write {
			m.live.chargeStore(l, m.live.user, growth)
		} else {
			m.live.chargeStore(l, l.storedBy, growth)
		}
		return nil
	}
	accepted, _ := state.Store()
	m.emit(&lease.Event{
		Type:   lease.EventWriteRejected,
		At:     m.now,
		Lease:  lease.Lease{Lock: name, Token: cmd.Token},
		Detail: &lease.EventDetail{User: m.live.user, Key: cmd.Key, Accepted: accepted},
	})
	return pb.Errorf(pb.Reason_REASON_STALE_TOKEN,
		"stale token %d: the store has accepted token %d for lock %q", cmd.Token, accepted, name)
}

// dropLocks deletes the records of the named locks if they are idle (E4).
func (m *Machine) dropLocks(names []string) {
	for _, name := range names {
		if l := m.locks.get(name); l != nil && l.idle != nil {
			m.floor = max(m.floor, l.LastToken())
			m.live.locks.idle.Remove(l.idle)
			m.live.timelines.drop(l)
			m.locks.remove(name, l.index)
		}
	}
}

func (m *Machine) raiseFloor(floor lease.Token) {
	m.floor = max(m.floor, floor)
	for l := range m.locks.all {
		m.askLock(l, lockactor.Command{Op: lockactor.RaiseFloor, Token: floor})
	}
}
