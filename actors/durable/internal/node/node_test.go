package node

import (
	"context"
	"io"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
)

var self = member.Member{ID: 1, Name: "a", Voter: true}

// A testMachine records the entries that it applies. The first entry of a term is the term's number.
type testMachine struct {
	StateMachine // the methods that these tests must not reach

	mu      sync.Mutex
	started uint64
	applied []string
	pings   int
	onApply func() // may be nil

	ended          atomic.Uint64 // the argument of the last EndTerm
	opened, closed atomic.Int64  // snapshots
}

func (m *testMachine) Restore(io.Reader) error      { return nil }
func (m *testMachine) Stored(uint64, uint64)        {}
func (m *testMachine) Establish(bool) error         { return nil }
func (m *testMachine) EndTerm(term uint64)          { m.ended.Store(term) }
func (m *testMachine) StartedTerm() uint64          { return m.started }
func (m *testMachine) TermStart(term uint64) []byte { return strconv.AppendUint(nil, term, 10) }

func (m *testMachine) Snapshot() (Snapshot, error) {
	m.opened.Add(1)
	return emptySnapshot{m}, nil
}

type emptySnapshot struct{ machine *testMachine }

func (emptySnapshot) Write(context.Context, io.Writer) error { return nil }
func (s emptySnapshot) Close()                               { s.machine.closed.Add(1) }

func (m *testMachine) Apply(e *raftpb.Entry) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.onApply != nil {
		m.onApply()
	}
	if term, err := strconv.ParseUint(string(e.Data), 10, 64); err == nil {
		m.started = term
	} else {
		m.applied = append(m.applied, string(e.Data))
	}
	return nil
}

func (m *testMachine) Ping() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pings++
	return nil
}

// startAlone runs a single server, and waits until it leads. Calling stop does not wait.
func startAlone(t *testing.T, o store.Options) (n *Node, m *testMachine, stop func()) {
	s, _, err := store.Open(t.TempDir(), o)
	if err != nil {
		t.Fatal(err)
	}
	noState := func(io.Writer) error { return nil }
	if err := s.Bootstrap([]member.Member{self}, noState); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	m = new(testMachine)
	n = New(ctx, Config{
		Self:    self,
		Store:   s,
		Machine: m,
		Timeout: time.Second,
		Logger:  slog.New(slog.DiscardHandler),
		Fail:    func(err error) { t.Error(err) },
	})
	var running sync.WaitGroup
	running.Go(func() { n.Run(nil) })
	t.Cleanup(func() {
		running.Wait()
		_ = s.Close()
	})
	for view := range n.Views() {
		if view.Leader.ID == self.ID {
			break
		}
	}
	return n, m, stop
}

func TestIdleSingleServerNeverWakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, m, _ := startAlone(t, store.Options{})
		synctest.Sleep(time.Hour)
		if m.pings != 0 {
			t.Errorf("the loop has ticked %d times", m.pings)
		}
	})
}

func TestProposalOfAnotherTermIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, m, _ := startAlone(t, store.Options{})
		term := n.View().Term
		for _, other := range []uint64{term - 1, term + 1} {
			if err := n.Propose(other, []byte("other")); err != ErrNotLeader {
				t.Errorf("Propose in term %d of %d = %v, want ErrNotLeader", other, term, err)
			}
		}
		if err := n.Propose(term, []byte("own")); err != nil {
			t.Error(err)
		}
		if !slices.Equal(m.applied, []string{"own"}) {
			t.Errorf("applied %q", m.applied)
		}
	})
}

// The first proposal is abandoned but still logged, so the second must not follow it.
func TestNothingFollowsAProposalThatStopHasAbandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, m, stop := startAlone(t, store.Options{Disk: func(write func() error) error {
			time.Sleep(time.Second)
			return write()
		}})
		term := n.View().Term
		time.AfterFunc(time.Millisecond, stop)
		if err := n.Propose(term, []byte("first")); err != ErrLeadershipLost {
			t.Errorf("first Propose = %v, want ErrLeadershipLost", err)
		}
		if err := n.Propose(term, []byte("second")); err != ErrNotLeader {
			t.Errorf("second Propose = %v, want ErrNotLeader", err)
		}
		synctest.Sleep(time.Minute)
		if slices.Contains(m.applied, "second") {
			t.Errorf("applied %q", m.applied)
		}
	})
}

func TestInvalidMessagesAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _, _ := startAlone(t, store.Options{})
		sender := member.Member{ID: 2, Name: "b"}
		for name, test := range map[string]struct {
			kind           raftpb.MessageType
			from, to, term uint64
		}{
			"a forged sender":           {raftpb.MsgHeartbeat, 3, self.ID, 9},
			"another addressee":         {raftpb.MsgHeartbeat, sender.ID, 3, 9},
			"no term":                   {raftpb.MsgApp, sender.ID, self.ID, 0},
			"a proposal":                {raftpb.MsgProp, sender.ID, self.ID, 9},
			"a snapshot without a file": {raftpb.MsgSnap, sender.ID, self.ID, 9},
		} {
			m := &raftpb.Message{Type: &test.kind, From: &test.from, To: &test.to, Term: &test.term}
			if err := n.Receive(sender, m); err == nil || !strings.Contains(err.Error(), "invalid") {
				t.Errorf("%s: got %v, want a refusal", name, err)
			}
		}
		synctest.Wait()
		if leader := n.View().Leader; leader.ID != self.ID {
			t.Errorf("the leader is %v", leader)
		}
	})
}
