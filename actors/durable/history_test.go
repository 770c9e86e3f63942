package durable

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors/internal/randomlog"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/history"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// replayHistory replays each history file by itself. It checks that there is a gap between each
// file and the next, since these tests have no other reason to start a new file. It returns the
// final state and the number of files. The visit function may be nil.
func replayHistory(
	t testing.TB, dir string, visit func(*pb.Command, *pb.Response, []*pb.Event),
) (*machine.Machine, int) {
	t.Helper()
	paths, err := history.List(filepath.Join(dir, historyDir))
	must(t, err)
	for i, name := range paths {
		paths[i] = filepath.Join(dir, historyDir, strings.TrimSuffix(name, history.CompressedSuffix))
	}
	paths = slices.Compact(paths)

	var last *machine.Machine
	for _, path := range paths {
		data, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			data, err = os.ReadFile(path + history.CompressedSuffix)
		}
		must(t, err)
		r, state, err := history.NewReader(bytes.NewReader(data), path)
		must(t, err)
		first := state.Stats().Applied + 1
		if last != nil && first <= last.Stats().Applied+1 {
			t.Errorf("%s starts at command %d, but the previous file ends at %d", path, first, last.Stats().Applied)
		}
		for cmd, err := r.Next(); err != io.EOF; cmd, err = r.Next() {
			must(t, err)
			resp, events := state.ApplyWithEvents(cmd)
			if visit != nil {
				visit(cmd, resp, events)
			}
		}
		last = state
	}
	if last == nil {
		t.Fatalf("%s has no history", dir)
	}
	return last, len(paths)
}

// stopAndCheckHistory checks that replaying the history reproduces the member's final state. The
// state includes the number of commands, so the check detects a lost or duplicated command.
func (m *testMember) stopAndCheckHistory(wantFiles int) {
	m.t.Helper()
	m.Journal.Stop()
	want := canonical(m.records())
	m.stop()
	state, n := replayHistory(m.t, m.dir, nil)
	equal(m.t, "history files", n, wantFiles)
	equal(m.t, "history matches the state", canonicalState(m.t, state) == want, true)
}

// sendRandom sends the requests among commands and returns a transcript of the logged ones. The
// sessions map translates the generator's session IDs to the engine's.
func (m *testMember) sendRandom(commands []*pb.Command, sessions map[string]string) (transcript []string) {
	for i, cmd := range commands {
		if i > 0 {
			gap := time.Duration(cmd.Time - commands[i-1].Time)
			time.Sleep(min(gap, time.Minute))
		}
		text, err := protojson.Marshal(cmd.GetRequest())
		if err != nil || cmd.GetRequest().GetListEvents() != nil {
			continue // it is deliberately malformed, or could be parked
		}
		for generated, id := range sessions {
			text = bytes.ReplaceAll(text, []byte(strconv.Quote(generated)), []byte(strconv.Quote(id)))
		}
		req := new(pb.Request)
		must(m.t, protojson.Unmarshal(text, req))
		if acquire := req.GetAcquire(); acquire != nil {
			acquire.PollTimeout = durationpb.New(0)
		}
		synctest.Wait()

		before := m.applied()
		replies := make(chan *pb.Response, 1)
		user := access.Local()
		user.Name = cmd.User
		call := &sequencer.Call{User: user, Request: req, Reply: func(r *pb.Response) { replies <- r }}
		must(m.t, m.engine.Send(m.t.Context(), call))
		resp := <-replies
		synctest.Wait()
		if open := resp.GetOpenSession(); open != nil {
			sessions[cmd.NewSessionId] = open.SessionId
		}
		if m.applied() > before {
			transcript = append(transcript, fmt.Sprintln(cmd.User, req, resp))
		}
	}
	return transcript
}

func TestE3_ReplayReproducesResponsesAndEvents(t *testing.T) {
	t.Parallel()
	for seed, profile := range sized(randomlog.LiveProfiles[:2], randomlog.LiveProfiles) {
		runBubble(t, profile.Name, func(t *testing.T) {
			commands := randomlog.Commands(uint64(seed), profile)
			sessions := map[string]string{}
			split := len(commands) / 3
			m := start(t, tempDir(t), Options{})
			eventually(t, "leadership", m.isLeader)
			m.sendRandom(commands[:split], sessions)
			must(t, m.snapshot(t.Context()))
			revision := m.records()[0].GetEngine().Revision
			m.stop()

			m = start(t, m.dir, Options{History: true})
			eventually(t, "leadership", m.isLeader)
			want := m.sendRandom(commands[split:], sessions)
			var events []*pb.Event
			for after := revision; after < m.records()[0].GetEngine().Revision; {
				page := m.do(&pb.ListEventsRequest{AfterRevision: new(after)}).GetListEvents()
				events = append(events, page.Events...)
				after = page.Revision
			}
			m.stopAndCheckHistory(1)
			if len(want) < 20 || len(events) < 20 {
				t.Fatalf("the workload produced only %d responses and %d events", len(want), len(events))
			}

			var got []string
			var gotEvents []*pb.Event
			replayHistory(t, m.dir, func(cmd *pb.Command, resp *pb.Response, events []*pb.Event) {
				if resp != nil {
					got = append(got, fmt.Sprintln(cmd.User, cmd.GetRequest(), resp))
				}
				gotEvents = append(gotEvents, events...)
			})
			// A lease may have expired between the snapshot and the first stop.
			gotEvents = slices.DeleteFunc(gotEvents, func(e *pb.Event) bool { return e.Revision <= revision })
			equal(t, "responses", fmt.Sprint(got), fmt.Sprint(want))
			equal(t, "events", fmt.Sprint(gotEvents), fmt.Sprint(events))
		})
	}
}

func TestE3_NewFileOnlyAfterGap(t *testing.T) {
	t.Parallel()
	dir := tempDir(t)
	for _, run := range []struct {
		history, snapshot bool
		files             int
	}{
		{history: true, files: 1},
		{history: true, snapshot: true, files: 1},
		{history: true, files: 1},
		{history: false},
		{history: true, files: 1}, // the log still has the missing commands
		{history: false, snapshot: true},
		{history: true, files: 2},
		{history: true, files: 2},
	} {
		m := start(t, dir, Options{History: run.history})
		m.acquire("L")
		if run.snapshot {
			must(t, m.snapshot(t.Context()))
		}
		if run.history {
			m.stopAndCheckHistory(run.files)
		}
		m.stop()
	}
}

func TestE3_NewFileAfterInstalledSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Options{History: true})
		leader := c.leader()
		populate(leader)
		c.converge()
		follower := c.next(leader)
		follower.stop()
		for range 3 {
			leader.acquire("L")
			must(t, leader.snapshot(t.Context()))
		}
		follower = c.start(follower.Member())
		c.converge()
		leader.acquire("L")
		c.converge()
		follower.stopAndCheckHistory(2)
		leader.stopAndCheckHistory(1)
	})
}

// After a crash, only the entries that follow the snapshot are replayed into the history.
func TestE3_HistoryIsSyncedBeforeASnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := start(t, tempDir(t), Options{History: true})
		m.acquire("L")
		synctest.Wait()
		must(t, m.snapshot(t.Context()))
		checkpoint, err := os.ReadFile(filepath.Join(m.dir, historyDir, "synced.json"))
		must(t, err)
		want := fmt.Sprintf(`"applied":%d}`, m.records()[0].GetEngine().Applied)
		if !bytes.Contains(checkpoint, []byte(want)) {
			t.Errorf("the checkpoint is %s, want %s in it", checkpoint, want)
		}
	})
}

func TestDroppedHistoryIsCounted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := tempDir(t)
		start(t, dir, Options{}).stop()
		must(t, os.WriteFile(filepath.Join(dir, historyDir), nil, 0o600)) // in place of the directory
		m := start(t, dir, Options{History: true})
		m.acquire("L")
		synctest.Wait()
		equal(t, "dropped commands", m.DroppedHistory(), m.records()[0].GetEngine().Applied)
	})
}

func TestHistoryFollowsItsOptions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := tempDir(t)
		files := func(o Options) []string {
			m := start(t, dir, o)
			keepAlive := &pb.KeepAliveRequest{SessionId: m.openSession()}
			for range 50 {
				m.do(keepAlive)
				synctest.Wait()
			}
			m.stop()
			names, err := history.List(filepath.Join(dir, historyDir))
			must(t, err)
			newest, err := os.ReadFile(filepath.Join(dir, historyDir, names[len(names)-1]))
			must(t, err)
			equal(t, "the file names its cluster", bytes.Contains(newest, []byte(m.ClusterID())), true)
			return names
		}
		if names := files(Options{History: true, HistoryFileBytes: 1000}); len(names) < 3 {
			t.Errorf("got the files %v, want several", names)
		}
		if names := files(Options{History: true, HistoryMaxBytes: 1000}); len(names) != 1 {
			t.Errorf("got the files %v, want only the newest", names)
		}
	})
}
