package conformance

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/actors/internal/model/randomlog"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// TestN15_NoWaiterIsLeftBehind checks the engine without the model. After each command, no queue
// may have a head that could be granted. At intervals, the machine is replaced by a restored one,
// and all sessions of the old one must be able to finish, also after a recovery from a backup.
// [TestN11_ExactlyTheDeadlocksAreBroken] checks that no session is stuck in between.
func TestN15_NoWaiterIsLeftBehind(t *testing.T) {
	t.Parallel()
	checkLiveLogs(t, 4, func(log []*pb.Command) error {
		d := newDriver()
		for i, cmd := range log {
			d.apply(cmd)
			err := d.checkHeads()
			if err == nil && i%20 == 19 {
				old := *d
				err = d.restore()
				if i%100 == 99 {
					old.machine.Recover(old.machine.HighestToken() + 1)
				}
				err = errors.Join(err, old.drain())
			}
			if err != nil {
				return fmt.Errorf("command %d: %w", i, err)
			}
		}
		return nil
	})
}

// TestN11_OneSetPerSessionNeverDeadlocks runs jobs that declare all their locks, and that agree on
// the limit of each.
func TestN11_OneSetPerSessionNeverDeadlocks(t *testing.T) {
	t.Parallel()
	var total jobCounts
	for _, seed := range seeds(15) {
		if err := runJobs(seed, jobMix{}, &total); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		if total.victims > 0 {
			t.Fatalf("seed %d: %d jobs were deadlock victims", seed, total.victims)
		}
	}
	t.Logf("%+v", total)
	if total.exhausted == 0 {
		t.Error("no set has used up its moves")
	}
}

// TestN15_JobsThatDiscoverLocksFinish runs jobs of which some acquire more locks while they work.
func TestN15_JobsThatDiscoverLocksFinish(t *testing.T) {
	t.Parallel()
	var total jobCounts
	for _, seed := range seeds(15) {
		if err := runJobs(seed, jobMix{discover: 25}, &total); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
	t.Logf("%+v", total)
	if total.victims == 0 || total.exhausted == 0 {
		t.Error("the jobs lack a deadlock, or a set that has used up its moves")
	}
}

// A jobMix has the probabilities, in percent, of what happens in a step of [runJobs].
type jobMix struct {
	discover int // a job that has its locks acquires more
	resize   int // an admin resizes a lock
}

type jobCounts struct {
	victims     int
	exhausted   int // the sets that have moved 16 times
	standstills int // the times that all jobs waited for the end of a pause
}

// runJobs runs random jobs, each with a session and a set of its own, until all have ended. The
// clock stands still, so no expiry can help a waiter.
func runJobs(seed uint64, mix jobMix, counts *jobCounts) error {
	const jobs, maxOpen = 200, 40
	rng := rand.New(rand.NewPCG(seed, 0))
	d := newDriver()
	seqs := map[string]uint64{}
	moves := map[string]int{}
	send := func(cmd *pb.Command) {
		for _, e := range d.apply(cmd).events {
			if e.Type == pb.EventType_EVENT_TYPE_DEADLOCK {
				counts.victims++
			}
			if e.Cause != pb.Cause_CAUSE_MOVED {
				continue
			}
			moves[e.Session.Id]++
			if moves[e.Session.Id] == 16 {
				counts.exhausted++
			}
		}
	}
	acquire := func(id string, size int) {
		seqs[id]++
		send(randomlog.Command(0, "", &pb.AcquireRequest{SessionId: id, Seq: seqs[id], Locks: randomSet(rng, size)}))
	}

	for step := 0; ; step++ {
		running, waiting := d.sessions()
		switch {
		case len(running) == 0 && len(waiting) > 0:
			if !d.endPauses() {
				return fmt.Errorf("step %d: sessions wait forever: %v", step, waiting)
			}
			counts.standstills++
		case len(seqs) < jobs && len(running)+len(waiting) < maxOpen:
			open := randomlog.Command(0, "", &pb.OpenSessionRequest{Name: "job"})
			open.NewSessionId = fmt.Sprint("job", len(seqs))
			send(open)
			acquire(open.NewSessionId, 1+rng.IntN(6))
		case len(running) == 0:
			return nil
		case mix.resize > 0 && rng.IntN(100) < mix.resize:
			req := &pb.ResizeRequest{Lock: randomSet(rng, 1)[0].Lock}
			if rng.IntN(4) > 0 {
				req.Size = new([]uint32{0, 0, 1, 1, 2, 5}[rng.IntN(6)])
			}
			send(randomlog.Command(0, "", req))
		case rng.IntN(100) < mix.discover:
			acquire(running[rng.IntN(len(running))].Info.Id, 1+rng.IntN(2))
		default:
			id := running[rng.IntN(len(running))].Info.Id
			send(randomlog.Command(0, "", &pb.CloseSessionRequest{SessionId: id}))
		}
		err := d.checkHeads()
		if err == nil && step%25 == 0 {
			err = d.restore()
		}
		if err != nil {
			return fmt.Errorf("step %d: %w", step, err)
		}
	}
}

// randomSet returns claims on some of a few locks. Each semaphore always has the same limit, and
// the order of the limits is not that of the names.
func randomSet(rng *rand.Rand, size int) (claims []*pb.Claim) {
	limits := []uint32{4, 0, 0, 2, 0, 0, 3, 0, 0, 0, 2, 0}
	for _, i := range rng.Perm(len(limits))[:size] {
		claim := &pb.Claim{Lock: fmt.Sprint("L", i), Limit: limits[i]}
		if claim.Limit > 0 || rng.IntN(3) == 0 {
			claim.Mode = pb.Mode_MODE_SHARED
		}
		if rng.IntN(60) == 0 {
			claim.MaxQueue = 1000 // the set then keeps from the start
		}
		claims = append(claims, claim)
	}
	return claims
}

// A driver sends requests to a machine without advancing its clock.
type driver struct{ recorder }

func newDriver() *driver { return &driver{recorder{machine: newLive()}} }

func (d *driver) do(user string, op proto.Message) *pb.Response {
	return d.apply(randomlog.Command(0, user, op)).response
}

// restore replaces the machine with one that is restored from its snapshot.
func (d *driver) restore() (err error) {
	d.machine, err = restore(d.machine.Snapshot(), func() {})
	return err
}

func (d *driver) sessions() (running, waiting []*pb.Session) {
	for _, s := range d.do("", &pb.ListSessionsRequest{}).GetListSessions().Sessions {
		if s.WaitingFor == "" {
			running = append(running, s)
		} else {
			waiting = append(waiting, s)
		}
	}
	return running, waiting
}

// checkHeads returns an error if the first waiter of a lock is compatible with it (Q3, N16).
func (d *driver) checkHeads() error {
	for _, lock := range d.do("", &pb.ListLocksRequest{Contended: true}).GetListLocks().Locks {
		head := lock.Waiters[0]
		free := lock.HolderCount == 0
		shares := !free && head.Mode == pb.Mode_MODE_SHARED && lock.Holders[0].Lease.Mode == head.Mode
		limit := head.Limit
		if lock.Size != nil {
			limit = *lock.Size
		}
		hasRoom := head.Limit == 0 || lock.HolderCount < limit
		if lock.MinHold == nil && (free || shares) && hasRoom {
			return fmt.Errorf("the first waiter could have the lock: %v", lock)
		}
	}
	return nil
}

// drain ends the minimum holds and closes the sessions that are not waiting, until none is left. It
// ends the pauses once nothing else moves, and returns an error if a session still waits then.
func (d *driver) drain() error {
	for {
		for _, lock := range d.do("", &pb.ListLocksRequest{}).GetListLocks().Locks {
			if hold := lock.MinHold; hold != nil {
				d.do("", &pb.RevokeRequest{Lock: lock.Name, Token: hold.Token, Force: true})
			}
		}
		running, waiting := d.sessions()
		if len(running) == 0 && len(waiting) > 0 {
			if d.endPauses() {
				continue
			}
			return fmt.Errorf("sessions wait forever: %v", waiting)
		}
		if len(running) == 0 {
			return nil
		}
		for _, s := range running {
			d.do(s.Info.User, &pb.CloseSessionRequest{SessionId: s.Info.Id})
		}
	}
}
