package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/files"
	"github.com/leasekeeper/lkactor/actors/durable/internal/filetest"
	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
)

const (
	timeout       = time.Second
	snapshotBytes = 4 << 10
	// foundingTerm is the term of a cluster's first snapshot, which is at index 1.
	foundingTerm = 2
)

var (
	b        = member.Member{ID: 2, Name: "b", Voter: true}
	c        = member.Member{ID: 3, Name: "c", Voter: true}
	founders = []member.Member{self, b, c}
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestMain(m *testing.M) {
	files.Sync = filetest.Sync
	store.ConfigureLog = filetest.ConfigureLog
	m.Run()
}

func writeNoState(io.Writer) error { return nil }

// foundStore returns the store of a founder of the cluster of a, b and c.
func foundStore(t *testing.T, o store.Options) *store.Store {
	s, _, err := store.Open(filetest.TempDir(t), o)
	must(t, err)
	t.Cleanup(func() { _ = s.Close() })
	must(t, s.Bootstrap(founders, writeNoState))
	return s
}

// A harness runs member a in a synctest bubble. It is a's network, and the test plays b and c.
type harness struct {
	*Node
	t       *testing.T
	machine *testMachine

	mu        sync.Mutex
	sent      []*raftpb.Message
	snapshots []context.Context // of the attempts to send one, all of which fail
	followers []uint64          // these IDs vote for a and accept its entries, but never take over
	syncTime  time.Duration     // of the log
	failure   error
}

func newHarness(t *testing.T) *harness {
	h := &harness{t: t, machine: new(testMachine)}
	s := foundStore(t, store.Options{Disk: func(write func() error) error {
		h.mu.Lock()
		delay := h.syncTime
		h.mu.Unlock()
		time.Sleep(delay)
		return write()
	}})
	h.Node = New(t.Context(), Config{
		Self:          self,
		Store:         s,
		Machine:       h.machine,
		Timeout:       timeout,
		SnapshotBytes: func() int { return snapshotBytes },
		Logger:        slog.New(slog.DiscardHandler),
		Fail: func(err error) {
			if h.Stopped() {
				t.Errorf("the node stopped before it reported %v", err)
			}
			h.locked(func() { h.failure = err })
		},
	})
	var running sync.WaitGroup
	running.Go(func() { h.Run(h) })
	t.Cleanup(running.Wait)
	synctest.Wait()
	return h
}

// newLeader returns a harness whose member leads, and its view.
func newLeader(t *testing.T) (*harness, *View) {
	h := newHarness(t)
	h.locked(func() { h.followers = []uint64{b.ID, c.ID} })
	synctest.Sleep(2 * timeout)
	if h.View().Leader.ID != self.ID {
		t.Fatalf("the view is %+v, want this member to lead", h.View())
	}
	return h, h.View()
}

func (h *harness) locked(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

func (h *harness) slowDisk(syncTime time.Duration) { h.locked(func() { h.syncTime = syncTime }) }

func (*harness) SetPeers([]member.Member) {}

func (h *harness) SendSnapshot(ctx context.Context, _ member.Member, _ uint64, _ io.Reader) error {
	h.locked(func() { h.snapshots = append(h.snapshots, ctx) })
	return errors.New("refused")
}

func (h *harness) Send(m *raftpb.Message) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sent = append(h.sent, m)
	kind, ok := map[raftpb.MessageType]raftpb.MessageType{
		raftpb.MsgPreVote:   raftpb.MsgPreVoteResp,
		raftpb.MsgVote:      raftpb.MsgVoteResp,
		raftpb.MsgApp:       raftpb.MsgAppResp,
		raftpb.MsgHeartbeat: raftpb.MsgHeartbeatResp,
	}[m.GetType()]
	if ok && slices.Contains(h.followers, m.GetTo()) {
		from := member.Member{ID: m.GetTo()}
		response := message(kind, from, m.GetTerm())
		response.Index = new(m.GetIndex() + uint64(len(m.Entries)))
		_ = h.Receive(from, response)
	}
}

// hasSent reports whether the member has sent a message of a type.
func (h *harness) hasSent(kind raftpb.MessageType) bool {
	synctest.Wait()
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.ContainsFunc(h.sent, func(m *raftpb.Message) bool { return m.GetType() == kind })
}

func (h *harness) deliver(m *raftpb.Message) {
	h.t.Helper()
	must(h.t, h.Receive(founders[m.GetFrom()-1], m))
	synctest.Wait()
}

func message(kind raftpb.MessageType, from member.Member, term uint64) *raftpb.Message {
	return &raftpb.Message{Type: &kind, From: &from.ID, To: new(self.ID), Term: &term}
}

// committing sets the commit index of a message.
func committing(index uint64, m *raftpb.Message) *raftpb.Message {
	m.Commit = &index
	return m
}

// appendMessage returns b's message with the entries of a term that follow a position.
func appendMessage(term uint64, after store.Position, data ...string) *raftpb.Message {
	m := message(raftpb.MsgApp, b, term)
	m.LogTerm = &after.Term
	m.Index = &after.Index
	for i, text := range data {
		index := after.Index + uint64(i) + 1
		m.Entries = append(m.Entries, &raftpb.Entry{Term: &term, Index: &index, Data: []byte(text)})
	}
	return m
}

func at(term, index uint64) store.Position { return store.Position{Term: term, Index: index} }

func TestResponseWaitsForTheSync(t *testing.T) {
	vote := message(raftpb.MsgVote, b, 3)
	vote.LogTerm = new(uint64(foundingTerm))
	vote.Index = new(uint64(1))
	for response, request := range map[raftpb.MessageType]*raftpb.Message{
		raftpb.MsgVoteResp: vote,
		// The term is stored already, so only the entry needs the sync.
		raftpb.MsgAppResp: appendMessage(3, at(foundingTerm, 1), "3"),
	} {
		synctest.Test(t, func(t *testing.T) {
			h := newHarness(t)
			if request != vote {
				h.deliver(message(raftpb.MsgHeartbeat, b, 3))
			}
			h.slowDisk(time.Millisecond)
			h.deliver(request)
			if h.hasSent(response) {
				t.Errorf("%v was sent before the sync", response)
			}
			time.Sleep(time.Millisecond)
			if !h.hasSent(response) {
				t.Errorf("%v was not sent after the sync", response)
			}
		})
	}
}

func TestCaughtUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		for _, step := range []struct {
			what    string
			message *raftpb.Message
			want    bool
		}{
			{"a heartbeat", message(raftpb.MsgHeartbeat, b, 3), false},
			{"a part of the log", committing(4, appendMessage(3, at(foundingTerm, 1), "3", "x")), false},
			{"what was committed at first", committing(9, appendMessage(3, at(3, 3), "y")), true},
			{"the heartbeat of a new leader", message(raftpb.MsgHeartbeat, b, 4), false},
			{"its first entry", committing(4, appendMessage(4, at(3, 4), "4")), false},
			{"the commit of that entry", committing(5, message(raftpb.MsgHeartbeat, b, 4)), true},
		} {
			h.deliver(step.message)
			if got := h.Progress(); got.CaughtUp != step.want {
				t.Errorf("after %s, the progress is %+v", step.what, got)
			}
		}
	})
}

// The leader of an idle cluster may send only heartbeats to a member that has restarted. That
// happens if the member's last acknowledgment arrives late, and Raft takes it for the response to
// its probe.
func TestHeartbeatShowsWhetherAFollowerHasCaughtUp(t *testing.T) {
	for leaderCommit, want := range map[uint64]bool{
		0: false, // the leader does not say
		2: true,
		3: false,
	} {
		synctest.Test(t, func(t *testing.T) {
			h := newHarness(t)
			h.deliver(committing(2, appendMessage(3, at(foundingTerm, 1), "3")))
			must(t, h.post(t.Context(), func(l *loop) error {
				l.catchUp = store.Position{} // as after a restart
				return nil
			}))
			heartbeat := committing(2, message(raftpb.MsgHeartbeat, b, 3))
			heartbeat.Index = &leaderCommit
			h.deliver(heartbeat)
			if got := h.Progress(); got.CaughtUp != want {
				t.Errorf("the leader has committed entry %d, and the progress is %+v", leaderCommit, got)
			}
		})
	}
}

func TestHeartbeatCarriesTheLeadersCommitIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, view := newLeader(t)
		h.locked(func() { h.followers = []uint64{b.ID} }) // c falls behind
		must(t, h.Propose(view.Term, []byte("x")))
		synctest.Wait()
		h.locked(func() { h.sent = nil })
		synctest.Sleep(timeout / electionTicks)
		if !h.hasSent(raftpb.MsgHeartbeat) {
			t.Fatal("the leader has sent no heartbeat")
		}
		want := h.Progress().Committed
		h.locked(func() {
			for _, m := range h.sent {
				if m.GetType() == raftpb.MsgHeartbeat && m.GetIndex() != want {
					t.Errorf("the heartbeat to %d has the index %d, want %d", m.GetTo(), m.GetIndex(), want)
				}
			}
		})
	})
}

func TestBlockedLeaderLearnsOfItsSuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, view := newLeader(t)
		h.slowDisk(time.Minute)
		proposed := make(chan error, 1)
		go func() { proposed <- h.Propose(view.Term, []byte("x")) }()
		time.Sleep(stallTimeouts*timeout - 1)
		if stall := h.Stall(); stall != "" {
			t.Errorf("the member %s", stall)
		}
		time.Sleep(time.Nanosecond)
		if stall := h.Stall(); !strings.Contains(stall, "writing to the log") {
			t.Errorf("Stall() = %q", stall)
		}

		// These show no new leader, and overflow the queue.
		for range maxEvents {
			must(t, h.Receive(c, message(raftpb.MsgPreVote, c, view.Term+1)))
		}
		h.deliver(message(raftpb.MsgHeartbeat, c, view.Term-1))
		if h.View() != view {
			t.Errorf("the view has changed to %+v", h.View())
		}

		began := time.Now()
		h.deliver(message(raftpb.MsgHeartbeat, b, view.Term+1))
		if err := <-proposed; err != ErrLeadershipLost || time.Since(began) > 0 {
			t.Errorf("Propose returned %v after %v, want ErrLeadershipLost at once", err, time.Since(began))
		}
		if got := h.machine.ended.Load(); got != view.Term {
			t.Errorf("the state machine has ended term %d, want %d", got, view.Term)
		}

		// The heartbeat was dropped, so Raft still takes this member for the leader.
		h.slowDisk(0)
		time.Sleep(time.Minute)
		if got := h.View(); got.Term != view.Term+1 || got.Leader != b {
			t.Errorf("the view is %+v, want the new leader", got)
		}
		if h.Stall() != "" {
			t.Errorf("the idle member %s", h.Stall())
		}
	})
}

func TestLeaderIsUnknownUntilItsFirstEntryIsApplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		for !h.hasSent(raftpb.MsgPreVote) {
			time.Sleep(timeout / electionTicks)
		}
		const term = foundingTerm + 1
		h.deliver(message(raftpb.MsgPreVoteResp, b, term))
		h.deliver(message(raftpb.MsgVoteResp, b, term))
		if !h.hasSent(raftpb.MsgApp) {
			t.Fatal("the member has not won the election")
		}
		if err := h.Propose(term, []byte("x")); err != ErrNotLeader || h.View().Leader.ID != 0 || h.Elections() != 0 {
			t.Errorf("Propose returned %v in the view %+v, after %d elections", err, h.View(), h.Elections())
		}
	})
}

func TestAnotherLeadersEntryDoesNotCompleteAProposal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, view := newLeader(t)
		h.locked(func() { h.followers = nil })
		last := h.Progress().Applied
		h.machine.onApply = func() {
			if h.machine.ended.Load() != view.Term {
				t.Error("the state machine still leads while it applies the entry")
			}
		}
		proposed := make(chan error)
		go func() { proposed <- h.Propose(view.Term, []byte("x")) }()
		synctest.Wait()
		h.deliver(committing(last+1, appendMessage(view.Term+1, at(view.Term, last), "x")))
		if err := <-proposed; err != ErrLeadershipLost {
			t.Errorf("Propose returned %v, want ErrLeadershipLost", err)
		}
	})
}

func TestPanicInTheLoopIsAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.machine.onApply = func() { panic("broken invariant") }
		h.deliver(committing(2, appendMessage(3, at(foundingTerm, 1), "3")))
		if !strings.Contains(fmt.Sprint(h.failure), "broken invariant") {
			t.Errorf("got the failure %v", h.failure)
		}
	})
}

func TestActionsEndWithTheirContextOrView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, view := newLeader(t)
		h.locked(func() { h.followers = nil })
		removal := member.Change{Kind: member.Remove, Member: c}
		for name, action := range map[string]func(context.Context) error{
			"change":   func(ctx context.Context) error { return h.ChangeMembers(ctx, view, h.Members(), removal) },
			"transfer": func(ctx context.Context) error { return h.TransferLeader(ctx, view, b.ID) },
		} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			if err := action(ctx); err != context.DeadlineExceeded {
				t.Errorf("the %s returned %v, want the context's error", name, err)
			}
			cancel()
		}
		time.AfterFunc(time.Millisecond, func() { h.Receive(b, message(raftpb.MsgHeartbeat, b, view.Term+1)) })
		if err := h.ChangeMembers(t.Context(), view, h.Members(), removal); err != ErrLeadershipLost {
			t.Errorf("the change returned %v, want ErrLeadershipLost", err)
		}
	})
}

func TestOneSnapshotPerInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, view := newLeader(t)
		for range 3 * 4 {
			must(t, h.Propose(view.Term, bytes.Repeat([]byte("x"), snapshotBytes/4-entryOverheadBytes)))
			synctest.Wait()
		}
		if opened, closed := h.machine.opened.Load(), h.machine.closed.Load(); opened != 3 || closed != 3 {
			t.Errorf("%d snapshots were opened and %d closed, want 3", opened, closed)
		}
	})
}

func TestFailedTransferDelaysProposalsByOneTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, view := newLeader(t)
		began := time.Now()
		transferred := make(chan error, 1)
		go func() { transferred <- h.TransferLeader(t.Context(), view, b.ID) }()
		if !h.hasSent(raftpb.MsgTimeoutNow) {
			t.Fatal("the transfer has not begun")
		}
		if err := h.TransferLeader(t.Context(), view, c.ID); err == nil || time.Since(began) > 0 {
			t.Errorf("a second transfer returned %v after %v, want an error at once", err, time.Since(began))
		}
		must(t, h.Propose(view.Term, []byte("x")))
		if err := <-transferred; err == nil || time.Since(began) > timeout {
			t.Errorf("the transfer returned %v after %v, want an error within %v", err, time.Since(began), timeout)
		}
	})
}

func TestTransferWaitsForThePendingProposal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, view := newLeader(t)
		// The successor has every entry, but the last one also needs c, which is silent.
		d := member.Member{ID: 4, Name: "d"}
		for _, change := range []member.Change{{Kind: member.AddLearner, Member: d}, {Kind: member.Promote, Member: d}} {
			must(t, h.ChangeMembers(t.Context(), view, h.Members(), change))
		}
		h.locked(func() { h.followers = []uint64{b.ID} })
		go h.Propose(view.Term, []byte("x"))
		synctest.Wait()
		go h.TransferLeader(t.Context(), view, b.ID)
		if h.hasSent(raftpb.MsgTimeoutNow) {
			t.Error("the transfer began before the proposal was committed")
		}
	})
}

func TestChangeAppliesOnlyToItsTableAndTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, view := newLeader(t)
		old := h.Members()
		must(t, h.ChangeMembers(t.Context(), view, old, member.Change{Kind: member.Remove, Member: c}))
		current := h.Members()

		removal := member.Change{Kind: member.Remove, Member: b}
		must(t, h.ChangeMembers(t.Context(), view, old, removal))
		earlier := &View{Term: view.Term - 1, Context: t.Context()}
		must(t, h.ChangeMembers(t.Context(), earlier, current, removal))
		if got := h.Members().Members; !slices.Equal(got, []member.Member{self, b}) {
			t.Errorf("members = %v, want a and b", got)
		}
	})
}

func TestFailedSnapshotIsSentOncePerTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, view := newLeader(t)
		d := member.Member{ID: 4, Name: "d"}
		must(t, h.ChangeMembers(t.Context(), view, h.Members(), member.Change{Kind: member.AddLearner, Member: d}))
		// The new member has no entries, so it rejects each append.
		rejected := 0
		for range 5 * electionTicks {
			must(t, h.Receive(d, message(raftpb.MsgHeartbeatResp, d, view.Term)))
			time.Sleep(timeout / electionTicks)
			h.locked(func() {
				for _, m := range h.sent[rejected:] {
					if m.GetTo() == d.ID && m.GetType() == raftpb.MsgApp {
						rejection := message(raftpb.MsgAppResp, d, view.Term)
						rejection.Index = m.Index
						rejection.Reject = new(true)
						must(t, h.Receive(d, rejection))
					}
				}
				rejected = len(h.sent)
			})
		}
		h.deliver(message(raftpb.MsgHeartbeat, b, view.Term+1))
		h.locked(func() {
			if n := len(h.snapshots); n < 3 || n > 5 {
				t.Fatalf("got %d attempts in 5 timeouts", n)
			}
			if h.snapshots[0].Err() == nil {
				t.Error("an attempt could outlast its term")
			}
		})
	})
}

func TestSnapshotIsWithheldUntilItListsEveryMember(t *testing.T) {
	s := foundStore(t, store.Options{})
	for want, members := range map[error][]member.Member{
		nil:                                    founders[:2],
		raft.ErrSnapshotTemporarilyUnavailable: {self, b, {ID: 4}},
	} {
		table := func() *member.Table { return &member.Table{Members: members} }
		if _, err := (storage{s, table}).Snapshot(); err != want {
			t.Errorf("for %v: got %v, want %v", members, err, want)
		}
	}
}

func TestSnapshotIsDueAfterHalfItsOwnSize(t *testing.T) {
	s := foundStore(t, store.Options{})
	snapshots := &snapshotter{Node: New(t.Context(), Config{Store: s})}
	wantInterval := func(want int) {
		t.Helper()
		for _, logBytes := range []int{want - 1, want} {
			snapshots.logBytes = logBytes
			if got := snapshots.isDue(); got != (logBytes == want) {
				t.Errorf("after %d bytes, isDue() = %v", logBytes, got)
			}
		}
	}
	wantInterval(minSnapshotBytes)

	must(t, s.Save(nil, appendMessage(foundingTerm, at(foundingTerm, 1), "x").Entries))
	written, err := s.WriteSnapshot(at(foundingTerm, 2), s.Newest().Members, func(w io.Writer) error {
		_, err := w.Write(make([]byte, 2*minSnapshotBytes))
		return err
	})
	must(t, err)
	must(t, s.Compact(written))
	wantInterval(int(written.Size() / 2))

	snapshots.writing = true
	if snapshots.isDue() {
		t.Error("a snapshot is due while another is being written")
	}
}

// snapshotFile returns the content of another member's snapshot.
func snapshotFile(t *testing.T, position store.Position) *bytes.Reader {
	s := foundStore(t, store.Options{})
	_, err := s.WriteSnapshot(position, s.Newest().Members, writeNoState)
	must(t, err)
	file, err := s.OpenSnapshot(position.Index)
	must(t, err)
	defer file.Close()
	data, err := io.ReadAll(file)
	must(t, err)
	return bytes.NewReader(data)
}

func TestReceiveSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		receive := func(term uint64, file io.Reader) error { return h.ReceiveSnapshot(t.Context(), b, term, file) }
		slow, upload := io.Pipe()
		go receive(3, slow)
		synctest.Wait()
		if receive(3, snapshotFile(t, at(3, 10))) == nil {
			t.Error("two snapshots were received at once")
		}
		upload.CloseWithError(io.ErrUnexpectedEOF)
		synctest.Wait()

		if receive(3, snapshotFile(t, at(4, 10))) == nil {
			t.Error("a snapshot from the future was accepted")
		}
		h.slowDisk(time.Millisecond)
		must(t, receive(3, snapshotFile(t, at(3, 10))))
		if got := h.Progress().Applied; got != 10 {
			t.Errorf("entry %d is applied, want 10", got)
		}
		must(t, receive(3, snapshotFile(t, at(3, 5)))) // Raft ignores it

		synctest.Wait()
		files, err := filepath.Glob(filepath.Join(h.config.Store.Dir(), store.SnapshotDir, "*"))
		if len(files) != 1 || h.Stopped() {
			t.Errorf("got the files %v (%v) and the failure %v, want one file", files, err, h.failure)
		}
	})
}

func TestRollbackIsRecognized(t *testing.T) {
	// The log has the entries 4 to 7 of term 3 in memory. Those up to 6 are committed.
	s := foundStore(t, store.Options{})
	state := &raftpb.HardState{Term: new(uint64(3)), Vote: new(b.ID), Commit: new(uint64(6))}
	must(t, s.Save(state, appendMessage(3, at(foundingTerm, 1), "2", "3", "4", "5", "6", "7").Entries))
	for _, index := range []uint64{3, 4} {
		written, err := s.WriteSnapshot(at(3, index), s.Newest().Members, writeNoState)
		must(t, err)
		must(t, s.Compact(written))
	}
	snapshot := func(position store.Position) *raftpb.Message {
		m := message(raftpb.MsgSnap, b, 4)
		m.Snapshot = store.Snapshot{Position: position, Members: s.Newest().Members}.Metadata()
		return m
	}
	change := appendMessage(3, at(3, 5), "6")
	change.Entries[0].Type = raftpb.EntryConfChange.Enum()

	for name, test := range map[string]struct {
		message *raftpb.Message
		want    string // in the error, or empty for none
	}{
		"a commit of the last entry":     {committing(7, message(raftpb.MsgHeartbeat, b, 3)), ""},
		"a commit beyond it":             {committing(8, message(raftpb.MsgHeartbeat, b, 3)), "is an old copy"},
		"an append that commits more":    {committing(20, appendMessage(3, at(3, 10))), ""},
		"the same entries":               {appendMessage(3, at(3, 3), "4", "5", "6"), ""},
		"another uncommitted entry":      {appendMessage(4, at(3, 6), "x"), ""},
		"another term":                   {appendMessage(4, at(3, 5), "6"), "differs at entry 6"},
		"an earlier term":                {appendMessage(4, at(2, 5)), "differs at entry 5"},
		"other data":                     {appendMessage(3, at(3, 4), "5", "x"), "differs at entry 6"},
		"another type":                   {change, "differs at entry 6"},
		"a compacted entry":              {appendMessage(4, at(3, 2)), ""},
		"a compacted one of a late term": {appendMessage(4, at(4, 2)), "differs at entry 2"},
		"the same snapshot":              {snapshot(at(3, 5)), ""},
		"another snapshot":               {snapshot(at(4, 5)), "differs at entry 5"},
	} {
		err := checkRollback(s, test.message)
		if (err == nil) != (test.want == "") || !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("%s: got %v, want %q", name, err, test.want)
		}
	}
}

// A deposed leader's entries may differ from the committed ones for ordinary reasons.
func TestOnlyACurrentLeaderProvesARollback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.deliver(committing(2, appendMessage(4, at(foundingTerm, 1), "4")))
		h.deliver(appendMessage(3, at(foundingTerm, 1), "3"))
		if h.Stopped() {
			t.Fatalf("the member has stopped: %v", h.failure)
		}
		h.deliver(appendMessage(4, at(foundingTerm, 1), "other"))
		if !h.Stopped() || h.failure == nil || h.View().Leader.ID != 0 {
			t.Errorf("got the failure %v and the view %+v, want a stopped member", h.failure, h.View())
		}
	})
}

func TestLaterHeartbeatDoesNotUndoCatchingUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.deliver(committing(2, appendMessage(3, at(foundingTerm, 1), "3")))
		heartbeat := committing(2, message(raftpb.MsgHeartbeat, b, 3))
		heartbeat.Index = new(uint64(9))
		h.deliver(heartbeat)
		if got := h.Progress(); !got.CaughtUp {
			t.Errorf("the progress is %+v", got)
		}
	})
}
