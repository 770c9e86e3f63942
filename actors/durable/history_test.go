package durable

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/actors/internal/model/randomlog"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/history"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// sendRandom sends the requests among commands. The sessions map translates the generator's session
// IDs to the engine's.
func (m *testMember) sendRandom(commands []*pb.Command, sessions map[string]string) {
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
	}
}

func TestE3_HistoryHasTheEventsOfWatch(t *testing.T) {
	t.Parallel()
	sample := slices.DeleteFunc(slices.Clone(randomlog.LiveProfiles), func(p randomlog.LiveProfile) bool {
		return !slices.Contains([]string{"expiry", "minimum holds", "sets"}, p.Name)
	})
	for seed, profile := range sized(sample, randomlog.LiveProfiles) {
		runBubble(t, profile.Name, func(t *testing.T) {
			// The history shortens a large name and metadata, and Watch does not (E3).
			commands := slices.DeleteFunc(randomlog.Commands(uint64(seed), profile), func(cmd *pb.Command) bool {
				return proto.Size(cmd.GetRequest().GetOpenSession()) > 1<<10
			})
			sessions := map[string]string{}
			split := len(commands) / 3
			m := start(t, tempDir(t), Config{})
			eventually(t, "leadership", m.isLeader)
			m.sendRandom(commands[:split], sessions)
			must(t, m.snapshot(t.Context()))
			revision := m.records()[0].GetEngine().Revision
			m.stop()

			m = start(t, m.dir, Config{HistoryFileBytes: 4 << 10})
			eventually(t, "leadership", m.isLeader)
			m.sendRandom(commands[split:], sessions)
			var events []*pb.Event
			for after := revision; after < m.records()[0].GetEngine().Revision; {
				page := m.do(&pb.ListEventsRequest{AfterRevision: new(after)}).GetListEvents()
				events = append(events, page.Events...)
				after = page.Revision
			}
			found := m.searchAll()
			segments := m.stopAndCheckHistory(0)
			if len(segments) < 2 || len(events) < 20 {
				t.Fatalf("the workload produced only %d files and %d events", len(segments), len(events))
			}

			var recorded, watched []*pb.Event
			for _, c := range segments {
				recorded = append(recorded, c.events...)
			}
			must(t, compareEvents(found.Events, slices.Concat(segments[0].repeated, recorded)))
			for _, e := range recorded {
				if e.Revision > revision { // a lease may have expired between the snapshot and the first stop
					watched = append(watched, asWatched(e))
				}
			}
			for _, e := range events {
				e.Time = timestamppb.New(e.Time.AsTime().Truncate(time.Microsecond))
			}
			must(t, compareEvents(watched, events))
		})
	}
}

// asWatched returns e without the fields that only the history has.
func asWatched(e *pb.Event) *pb.Event {
	watched := &pb.Event{
		Revision: e.Revision, Type: e.Type, Time: e.Time, Lock: e.Lock, Session: e.Session, Mode: e.Mode, Token: e.Token,
		Slot: e.Slot, Cause: e.Cause, User: e.User, Cycle: e.Cycle, Key: e.Key, AcceptedToken: e.AcceptedToken,
		Latest: e.Latest, Once: e.Once, Position: e.Position, Successor: e.Successor,
		SetSize: e.SetSize, Partial: e.Partial, Size: e.Size, Outcome: e.Outcome, Locks: e.Locks,
	}
	// Only the history names the acquire that closed a deadlock, but both name a resize.
	if e.ClosedBy != nil && e.ClosedBy.Session == nil {
		watched.ClosedBy = asWatched(e.ClosedBy)
	}
	return watched
}

// This is the control for the checks of the history.
func TestHistoryChecksDetectCorruption(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := start(t, tempDir(t), Config{HistoryFileBytes: 1000})
		for range 10 {
			m.acquire("L")
			synctest.Wait()
		}
		state := m.records()
		intact := m.stopAndCheckHistory(0)
		for want, modify := range map[string]func(first, last *segment){
			"it follows revision":    func(c, _ *segment) { c.events = slices.Insert(c.events, 1, c.events[0]) },
			"begins with":            func(c, _ *segment) { c.events = c.events[1:] },
			"repeats":                func(_, c *segment) { slices.Reverse(c.repeated) },
			"but the state is":       func(_, c *segment) { c.events = c.events[:len(c.events)-1] },
			"overlaps what precedes": func(c, _ *segment) { c.last++ },
			"differs from":           func(c, _ *segment) { c.events[0].Session.Name = "other" },
		} {
			segments := readSegments(t, m.dir)
			modify(segments[0], segments[len(segments)-1])
			_, err := checkHistory(segments, state)
			wantError(t, cmp.Or(err, compareHistories(slices.Concat(intact, segments))), want)
		}
	})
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
		m := start(t, dir, Config{NoHistory: !run.history})
		m.acquire("L")
		if run.snapshot {
			must(t, m.snapshot(t.Context()))
		}
		if run.history {
			equal(t, "files", len(m.stopAndCheckHistory(run.files-1)), run.files)
		}
		m.stop()
	}
}

func TestE3_NewFileAfterInstalledSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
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
		segments := slices.Concat(follower.stopAndCheckHistory(1), leader.stopAndCheckHistory(0))
		equal(t, "files", len(segments), 3)
		must(t, compareHistories(segments))
	})
}

// After a crash, only the entries that follow the snapshot are replayed into the history.
func TestE3_HistoryIsSyncedBeforeASnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := start(t, tempDir(t), Config{})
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
		start(t, dir, Config{NoHistory: true}).stop()
		must(t, os.WriteFile(filepath.Join(dir, historyDir), nil, 0o600)) // in place of the directory
		m := start(t, dir, Config{})
		m.acquire("L")
		synctest.Wait()
		equal(t, "dropped commands", m.DroppedHistory(), m.records()[0].GetEngine().Applied)
	})
}

func TestHistoryFollowsItsOptions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := tempDir(t)
		files := func(o Config) []history.File {
			m := start(t, dir, o)
			for range 50 {
				m.openSession()
				synctest.Wait()
			}
			m.stop()
			names, texts := historyTexts(t, dir)
			equal(t, "the file names its cluster", strings.Contains(texts[len(texts)-1], m.ClusterID()), true)
			return names
		}
		if names := files(Config{HistoryFileBytes: 1000}); len(names) < 3 {
			t.Errorf("got the files %v, want several", names)
		}
		if names := files(Config{HistoryMaxBytes: 200}); len(names) != 1 {
			t.Errorf("got the files %v, want only the newest", names)
		}
	})
}

func TestE3_KeepAlivesLeaveOnlyAMarkEachMinute(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := start(t, tempDir(t), Config{})
		keepAlive := &pb.KeepAliveRequest{SessionId: m.openSession()}
		countLines := func() int {
			time.Sleep(time.Second) // the recorder delays its writes
			_, texts := historyTexts(t, m.dir)
			return strings.Count(texts[0], "\n")
		}
		before := countLines()
		for range 60 {
			time.Sleep(3 * time.Second)
			m.do(keepAlive)
		}
		equal(t, "lines in 3 minutes", countLines()-before, 3)
	})
}
