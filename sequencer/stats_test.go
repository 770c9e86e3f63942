package sequencer

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

var teamViewer = &access.User{Name: "team", Roles: map[string]access.Role{"team/": access.RoleViewer}}

// A fleet applies commands to a machine. The ID of each session is its name.
type fleet struct {
	*Machine
	t        *testing.T
	seq      uint64
	metadata map[string]string // of new sessions
}

func newFleet(t *testing.T) *fleet {
	f := &fleet{Machine: NewMachine(), t: t}
	f.makeLive()
	return f
}

func (f *fleet) send(req *pb.Request, newSessionID string) *pb.Response {
	return f.Apply(&pb.Command{NewSessionId: newSessionID, Kind: &pb.Command_Request{Request: req}})
}

func (f *fleet) sleep(d time.Duration) { f.advance(f.now.Add(lease.Duration(d))) }

// acquire requests locks for a session, which it opens if necessary.
func (f *fleet) acquire(session string, locks ...string) {
	for _, lock := range locks {
		f.request(&pb.AcquireRequest{SessionId: session, Lock: lock})
	}
}

func (f *fleet) request(req *pb.AcquireRequest) {
	if f.clients.get(req.SessionId) == nil {
		open := &pb.OpenSessionRequest{Name: req.SessionId, Metadata: f.metadata}
		f.send(&pb.Request{Op: &pb.Request_OpenSession{OpenSession: open}}, req.SessionId)
	}
	f.seq++
	req.Seq = f.seq
	if err := f.send(&pb.Request{Op: &pb.Request_Acquire{Acquire: req}}, "").GetError(); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fleet) close(session string) {
	f.send(&pb.Request{Op: &pb.Request_CloseSession{CloseSession: &pb.CloseSessionRequest{SessionId: session}}}, "")
}

// queue creates a lock with one holder and n waiters. The holder has the same name as the lock.
func (f *fleet) queue(lock string, n int) {
	f.acquire(lock, lock)
	for i := range n {
		f.acquire(fmt.Sprint(lock, "-waiter", i), lock)
	}
}

func (f *fleet) stats(user *access.User) *pb.GetStatsResponse {
	return view{f.Machine, f.now, user}.getStats().GetGetStats()
}

func wantLines[T any](t *testing.T, items []T, describe func(T) string, want ...string) {
	t.Helper()
	var got []string
	for _, item := range items {
		got = append(got, describe(item))
	}
	if !slices.Equal(got, want) {
		t.Errorf("got:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func describeBlocker(b *pb.GetStatsResponse_Blocker) string {
	name := b.Holder.GetSession().GetName()
	if b.MinHold != nil {
		name += "min-hold:" + b.MinHold.Session.Name
	}
	return fmt.Sprintf("%s holds=%s waiters=%d wait=%v awaits=%s chain=%d,%s", name, b.Lock,
		b.DirectWaiters, b.LongestWait.AsDuration(), b.WaitingFor, b.ChainLength, b.ChainStart.GetName())
}

func TestA6_BlockersAreRankedByDirectWaiters(t *testing.T) {
	f := newFleet(t)
	f.queue("early", 1)
	f.sleep(time.Second)
	f.queue("a", 1)
	f.queue("b", 2)
	f.acquire("both", "team/x", "team/y", "idle")
	f.acquire("1", "team/x")
	f.acquire("2", "team/y")
	f.acquire("3", "team/y")
	f.acquire("both", "a")
	f.queue("gone", 5)
	for i := range 5 {
		f.close(fmt.Sprint("gone-waiter", i))
	}
	stats := f.stats(localUser)
	wantLines(t, stats.Blockers, describeBlocker,
		"both holds=team/y waiters=3 wait=0s awaits=a chain=0,",
		"a holds=a waiters=2 wait=0s awaits= chain=2,2",
		"b holds=b waiters=2 wait=0s awaits= chain=1,b-waiter0",
		"early holds=early waiters=1 wait=1s awaits= chain=1,early-waiter0")
	if s := stats.Totals; s.Sessions != 12 || s.HeldLocks != 7 || s.ContendedLocks != 5 || s.Waiters != 8 ||
		s.LongestWait.AsDuration() != time.Second {
		t.Errorf("got totals %v", s)
	}

	stats = f.stats(teamViewer)
	wantLines(t, stats.Blockers, describeBlocker, "both holds=team/y waiters=3 wait=0s awaits=(redacted) chain=1,1")
	if stats.Totals != nil || stats.Samples != nil || stats.Roots != nil {
		t.Errorf("a user with one prefix got %v", stats)
	}
}

func TestA6_RootOfAnOutrankedChainIsReported(t *testing.T) {
	f := newFleet(t)
	for i := range 1000 {
		f.queue(fmt.Sprint("busy", i), 2)
	}
	for _, reader := range []string{"idle reader", "job0"} {
		f.request(&pb.AcquireRequest{SessionId: reader, Lock: "L0", Mode: pb.Mode_MODE_SHARED})
	}
	f.acquire("root", "R")
	f.acquire("job0", "R")
	for i := 1; i < 8; i++ {
		f.acquire(fmt.Sprint("job", i), fmt.Sprint("L", i), fmt.Sprint("L", i-1))
	}
	wantLines(t, f.stats(localUser).Roots, describeBlocker, "root holds=R waiters=1 wait=0s awaits= chain=8,job7")
}

func TestA6_MinimumHoldIsARoot(t *testing.T) {
	f := newFleet(t)
	f.request(&pb.AcquireRequest{SessionId: "cron", Lock: "M", MinHold: durationpb.New(time.Hour)})
	f.send(&pb.Request{Op: &pb.Request_Release{Release: &pb.ReleaseRequest{SessionId: "cron", Lock: "M", Token: 1}}}, "")
	f.acquire("a", "A", "M")
	wantLines(t, f.stats(localUser).Blockers, describeBlocker, "min-hold:cron holds=M waiters=1 wait=0s awaits= chain=1,a")

	f.acquire("b", "A")
	f.acquire("bystander", "B")
	f.acquire("cron", "B") // does not prolong the hold
	wantLines(t, f.stats(localUser).Roots, describeBlocker, "min-hold:cron holds=M waiters=1 wait=0s awaits= chain=2,b")
}

func TestA6_TruncatedChainHasNoRoot(t *testing.T) {
	f := newFleet(t)
	for i := range maxSurveyed/2 - 2 { // the remaining budget covers two of the chain's three locks
		f.queue(fmt.Sprint("busy", i), 1)
	}
	f.acquire("root", "z3")
	f.acquire("a", "z2", "z3")
	f.acquire("b", "z1", "z2")
	f.acquire("c", "z1")
	if stats := f.stats(localUser); !stats.Truncated || stats.Roots != nil {
		t.Errorf("got truncated=%v and roots %v, want true and none", stats.Truncated, stats.Roots)
	}
	f.close("busy0-waiter0")
	wantLines(t, f.stats(localUser).Roots, describeBlocker, "root holds=z3 waiters=1 wait=0s awaits= chain=3,c")
}

func TestA6_SamplesCoverCompletePeriods(t *testing.T) {
	describe := func(s *pb.GetStatsResponse_Sample) string {
		return fmt.Sprint(s.Grants, s.MeanWait.AsDuration(), s.MaxWait.AsDuration())
	}
	f := newFleet(t)
	for range 2 { // the second round reuses the same ring entries
		f.queue("L", 1)
		f.sleep(samplePeriod + time.Second)
		f.close("L")
		f.acquire("other", "A", "B")
		wantLines(t, f.stats(localUser).Samples[numSamples-2:], describe, "0 0s 0s", "1 0s 0s")
		f.sleep(samplePeriod - time.Second)
		wantLines(t, f.stats(localUser).Samples[numSamples-2:], describe, "1 0s 0s", "3 2s 6s")
		f.sleep((numSamples - 1) * samplePeriod)
	}
	f.sleep(2 * samplePeriod)
	wantLines(t, f.stats(localUser).Samples, describe, slices.Repeat([]string{"0 0s 0s"}, numSamples)...)
}

func TestS_StatsExamineOnlyContendedLocks(t *testing.T) {
	f := newFleet(t)
	work := func(user *access.User) (examined int, allocs float64) {
		allocs = testing.AllocsPerRun(1, func() { f.live.examined = 0; f.stats(user) })
		return f.live.examined, allocs
	}
	f.queue("team/L", 1)
	f.queue("z", 2)
	_, before := work(localUser)
	for i := range 2 * largeSize {
		f.acquire(fmt.Sprint("holder", i%100), fmt.Sprint("team/held", i))
	}
	if examined, allocs := work(localUser); examined != 4 || allocs > before+2 {
		t.Errorf("examined %d locks and holders, want 4; made %v allocations, want %v", examined, allocs, before)
	}

	for i := range maxSurveyed {
		f.queue(fmt.Sprint("contended", i), 1)
	}
	if examined, _ := work(teamViewer); examined != 2 {
		t.Errorf("a user with one contended lock examined %d locks and holders, want 2", examined)
	}
	examined, _ := work(localUser)
	if stats := f.stats(localUser); examined != maxSurveyed || !stats.Truncated || stats.Blockers[0].Holder.Lease.Lock != "z" {
		t.Errorf("examined %d locks and holders, want %d and the longest queue; got %v", examined, maxSurveyed, stats.Blockers[0])
	}
}

// Both queries return almost nothing here, so the user reaches the read limit only if queries are
// also charged for the state that they examine.
func TestExaminedStateIsCharged(t *testing.T) {
	for _, query := range []string{"get_stats", "list_problems lock:'other'"} {
		synctest.Test(t, func(t *testing.T) {
			h := newHarness(t, Config{Inline: true}, true)
			_ = h.Run(func(m *Machine) {
				f := &fleet{Machine: m, t: t}
				for i := range maxProblems {
					f.acquire("expired", fmt.Sprint(i))
				}
				f.sleep(time.Minute)
				for i := range maxProblems / 2 {
					f.queue(fmt.Sprint(i), 1)
				}
			})
			var calls []*Call
			answered, ahead := 0, -1
			for range 20 {
				calls = append(calls, &Call{Request: h.parse("- " + query), Reply: func(*pb.Response) { answered++ }})
			}
			other := &Call{User: teamViewer, Request: h.parse("- list_locks"), Reply: func(*pb.Response) { ahead = answered }}
			h.journal.drain()
			_ = h.Send(t.Context(), append(calls, other)...)
			if synctest.Wait(); ahead < 0 || ahead > 9 || answered != 20 {
				t.Errorf("%s: another user waited for %d of %d responses", query, ahead, answered)
			}
			for _, p := range h.journal.drain() {
				if len(p.Commands) > 0 {
					t.Errorf("%s logged %s", query, describeProposal(p))
				}
			}
		})
	}
}
