package apply

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, substring string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), substring) {
		t.Errorf("got %v, want an error with %q", err, substring)
	}
}

func floorCommand(floor int64) *pb.Command {
	return &pb.Command{Kind: &pb.Command_TokenFloor{TokenFloor: floor}}
}

func proposalEntry(t *testing.T, term, index uint64, p *pb.Proposal) *raftpb.Entry {
	data, err := proto.Marshal(&pb.LogEntry{Kind: &pb.LogEntry_Proposal{Proposal: p}})
	must(t, err)
	return &raftpb.Entry{Term: &term, Index: &index, Data: data}
}

func TestInvalidEntriesAreRefused(t *testing.T) {
	const term = 3
	withData := func(data []byte) *raftpb.Entry { return &raftpb.Entry{Term: new(uint64(term)), Data: data} }
	for name, test := range map[string]struct {
		entry   *raftpb.Entry
		want    string
		corrupt bool
	}{
		"an earlier term":      {proposalEntry(t, term, 2, &pb.Proposal{Term: term - 1}), "stamped in term 2", true},
		"a later term":         {proposalEntry(t, term, 2, &pb.Proposal{Term: term + 1}), "stamped in term 4", true},
		"another term's start": {withData(New(Config{}).TermStart(term - 1)), "stamped in term 2", true},
		"a missing command":    {proposalEntry(t, term, 2, &pb.Proposal{Term: term, Applied: 1}), "follows command 1", true},
		"no protobuf":          {withData([]byte("\xff")), "corrupt", true},
		"a newer kind":         {withData([]byte("\x7a\x00")), "upgrade lkactor", false}, // field 15, empty
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Replay(&store.Contents{Entries: []*raftpb.Entry{test.entry}}, nil)
			wantError(t, err, test.want)
			wantError(t, err, idOf(test.entry).String())
			if errors.Is(err, store.ErrCorrupt) != test.corrupt {
				t.Errorf("got %v, want corrupt=%v", err, test.corrupt)
			}
		})
	}
}

func TestPanicInAnOfflineReplayIsAPanicError(t *testing.T) {
	var missing *machine.Machine
	err := replayEntry(missing, proposalEntry(t, 1, 2, &pb.Proposal{Term: 1}))
	if !errors.As(err, new(*sequencer.PanicError)) {
		t.Errorf("got %v, want a PanicError", err)
	}
}

// The next leader may have put another entry in the place of this member's.
func TestOwnProposalStandsOnlyForTheSameBytes(t *testing.T) {
	a := New(Config{})
	_, err := a.Encode(&pb.Proposal{Term: 3, Commands: []*pb.Command{floorCommand(1)}})
	must(t, err)
	other := &pb.Proposal{Term: 3, Commands: []*pb.Command{floorCommand(2)}}
	got, err := decodeEntry(proposalEntry(t, 3, 2, other), a.proposed.Load())
	if !proto.Equal(got.GetProposal(), other) {
		t.Errorf("got %v, %v, want %v", got, err, other)
	}
}

func TestMembersCompareTheSetsOfSkippedEntries(t *testing.T) {
	first := sequencer.EntryID{Index: 5, Checksum: 9}
	second := sequencer.EntryID{Index: 7, Checksum: 1}
	leader := New(Config{Skip: []sequencer.EntryID{first, second}})
	start := &raftpb.Entry{Term: new(uint64(3)), Index: new(uint64(10)), Data: leader.TermStart(3)}
	for _, test := range []struct {
		skip, skipped []sequencer.EntryID
		agrees        bool
	}{
		{[]sequencer.EntryID{second, first}, nil, true},
		{[]sequencer.EntryID{first, second}, []sequencer.EntryID{first}, true},
		{[]sequencer.EntryID{first}, []sequencer.EntryID{second}, true},
		{[]sequencer.EntryID{first}, nil, false},
		{[]sequencer.EntryID{first, {Index: 7, Checksum: 2}}, nil, false},
	} {
		follower := New(Config{Skip: test.skip})
		follower.skipped = test.skipped
		must(t, follower.Apply(start))
		if err := follower.Establish(false); (err == nil) != test.agrees {
			t.Errorf("%+v: got %v", test, err)
		}
		if follower.LeaderSince(3) == nil || follower.LeaderSince(4) != nil {
			t.Error("LeaderSince must know only the term that has started")
		}
	}
}

func TestE5_ReceiptIsThatOfTheLatestWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r receipts
		first := time.Now()
		r.add(2, 6)
		time.Sleep(time.Second)
		second := time.Now()
		r.add(4, 5) // from another leader
		time.Sleep(time.Second)
		r.add(6, 6)

		// Entry 1 was on disk at startup.
		for i, want := range []time.Time{{}, first, first, second, second, time.Now()} {
			if got := r.take(uint64(i + 1)); !got.Equal(want) {
				t.Errorf("entry %d was stored at %v, want %v", i+1, got, want)
			}
		}
		r.take(7)
		if len(r.list) > 0 {
			t.Errorf("the receipts %v are left", r.list)
		}
	})
}

func TestMalformedStateIsRefused(t *testing.T) {
	intact := encode(t, machine.NewLive())
	header := intact[:1+intact[0]] // it follows its length
	for want, data := range map[string][]byte{
		"data follows the last record":  slices.Concat(intact, []byte{0}),
		"the format version is missing": {0},
		"invalid record length":         binary.AppendUvarint(slices.Clone(header), maxRecordBytes+1),
		"unexpected EOF":                intact[:len(intact)-1],
	} {
		_, _, err := readState(bytes.NewReader(data), 0)
		wantError(t, err, want)
	}
}
