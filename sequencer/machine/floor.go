package machine

import (
	"fmt"
	"math"
	"time"

	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// This file manages the token floor: the token counter at which a lock starts if the machine has no
// record of it. A store remembers the highest token that it has seen, so tokens must not start
// again from 1 when the service forgets an idle lock, starts afresh or is restored from a backup
// (E4).
//
// Only a grant or an accepted Write, Delete, MarkDone or Resize creates a lock's record. The leader
// picks the locks to drop before the command is logged, so applying the command skips any lock that
// is unknown or has come into use by then.
//
// The state remembers the highest configured floor apart from the floor itself. A setting cannot be
// compared with the floor, because a drop raises the floor but not the remaining records.

// AutoTokenFloor is the setting that derives the token floor of new state from the clock (E4). It
// is never logged itself. The leader logs the [ClockTokenFloor] of its own clock, so members need
// to agree only on the setting, and their clocks are compared only while a new cluster forms. It
// applies until the first session opens, because no token has been issued before that.
const AutoTokenFloor lease.Token = math.MinInt64

const (
	// minClockYear is the first year in which a clock is plausible.
	minClockYear = 2026
	// maxClockFloor keeps tokens exact in programs that read JSON numbers as float64.
	maxClockFloor = 1 << 53
)

// ClockTokenFloor returns the floor that [AutoTokenFloor] stands for at the given time: the Unix
// time in microseconds. No lock is granted a million times a second, so it exceeds every earlier
// token of a service that started at 1 or at such a floor. It returns an error if the clock is
// evidently wrong.
func ClockTokenFloor(now time.Time) (lease.Token, error) {
	if now.UTC().Year() < minClockYear || now.UnixMicro() >= maxClockFloor {
		return 0, fmt.Errorf("the token floor auto needs the correct time, but the clock says %s; set the clock",
			now.UTC().Format(time.RFC3339))
	}
	return lease.Token(now.UnixMicro()), nil
}

// CheckTokenFloor returns a REASON_INVALID_ARGUMENT error unless floor is a valid number for a
// configured floor (E4).
func CheckTokenFloor(floor lease.Token) *pb.Error {
	if floor < 0 || floor > lease.MaxTokenFloor {
		return request.Invalid("token_floor", "must be between 0 and 2^61, got %d", floor)
	}
	return nil
}

// raiseFloor applies a configured floor. Dropping an idle lock's record raises only the floor, but
// this also raises the counters of the existing locks, because an external store may have seen
// higher tokens for them than this state has issued.
func (m *Machine) raiseFloor(floor lease.Token) {
	m.floor = max(m.floor, floor)
	m.live.configuredFloor = max(m.live.configuredFloor, floor)
	for l := range m.locks.all {
		m.commandLock(l, &lockactor.RaiseFloor{Floor: floor})
	}
}

// HighestToken returns a number that no token of this machine exceeds, and that is either a token
// or a floor. It examines every lock record.
func (m *Machine) HighestToken() lease.Token {
	highest := m.floor
	for l := range m.locks.all {
		highest = max(highest, l.LastToken)
	}
	return highest
}

// Recover turns the state from a backup into the first state of a new service (E4). It raises the
// token floor, cancels every queued request and revokes every lease, so that a client that was left
// running loses its locks within one TTL. The floor must pass [CheckTokenFloor].
//
// Recover is not a logged command, so no replica of the machine may exist yet.
func (m *Machine) Recover(floor lease.Token) {
	m.raiseFloor(floor)
	// No queue advances before it is empty, so no request from the backup is granted.
	for c := range m.clients.all {
		if c.Waiting != "" {
			m.releaseLock(c.Waiting, lockactor.Release{Client: c.info, Cause: lease.CauseRevoked, DeferAdvance: true})
		}
	}
	// The queues are empty, so this grants nothing. It releases the leases of keeping sets.
	m.giveTurns()
	for c := range m.clients.all {
		m.revokeAll(c, lease.CauseRevoked)
	}
}
