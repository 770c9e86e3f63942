package conformance

import (
	"cmp"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/internal/model/randomlog"
	"github.com/leasekeeper/lkactor/actors/internal/model/reference"
	"github.com/leasekeeper/lkactor/actors/testutil/journaltest"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// TestActorsMatchModel sends each log to an engine that runs on actors. The engine uses its own
// clock, timers and session IDs, and is periodically restored from a snapshot. Its responses must
// match the model's. Its events must match those of an inline machine that applies the same
// journal.
func TestActorsMatchModel(t *testing.T) {
	t.Parallel()
	checkLiveLogs(t, 10, func(log []*pb.Command) (err error) {
		synctest.Test(t, func(t *testing.T) { err = checkOnActors(t, log) })
		return err
	})
}

func checkOnActors(t *testing.T, log []*pb.Command) error {
	j := &journal{start: time.Now(), follower: machine.NewLive()}
	config := actors.Config{Journal: journaltest.Wrap(j), Logger: slog.New(slog.DiscardHandler)}
	engine, err := actors.Start(systemtest.New(t), config)
	if err != nil {
		return err
	}
	defer func() {
		if err := engine.Stop(t.Context()); err != nil {
			t.Error(err)
		}
	}()
	send := func(cmd *pb.Command) *pb.Response { return roundTrip(t, engine, cmd) }

	model := reference.NewLive()
	ids := map[string]string{}
	originals := map[string]*pb.Response{}
	var revision uint64
	for i, generated := range log {
		synctest.Sleep(time.Duration(generated.Time) - time.Since(j.start))

		var got outcome
		cmd := adapt(generated, ids)
		if cmd.GetRequest() != nil {
			got.response = allPages(cmd, send)
		} else {
			err := j.inject(cmd)
			if err != nil {
				return err
			}
		}
		if opened := got.response.GetOpenSession(); opened != nil {
			ids[generated.NewSessionId] = opened.SessionId
			cmd.NewSessionId = opened.SessionId
		}
		listEvents := randomlog.Command(0, "", &pb.ListEventsRequest{AfterRevision: new(revision)})
		page := send(listEvents).GetListEvents()
		got.events = page.GetEvents()
		got.revision = page.GetRevision()
		synctest.Wait()

		want := model.Apply(cmd)
		if key := endingKey(cmd); originals[key] != nil {
			if !proto.Equal(got.response, originals[key]) {
				return fmt.Errorf("command %d:\n got %v\nwant %v", i, got.response, originals[key])
			}
		} else if err := checkResponse(model, cmd, want, got); err != nil {
			return fmt.Errorf("command %d: %w", i, err)
		} else if want.GetCloseSession().GetClosed() || want.GetRelease().GetReleased() {
			originals[key] = got.response
		}
		if err := compareEvents(got.events, j.events(revision)); err != nil {
			return fmt.Errorf("command %d: %w", i, err)
		}
		if i%100 == 99 {
			if err := j.restart(); err != nil {
				return fmt.Errorf("command %d: %w", i, err)
			}
		}
		revision = got.revision
	}
	return nil
}

// endingKey identifies a close or a release, and is empty for other commands. A duplicate gets the
// original's response, which the model does not remember (N3).
func endingKey(cmd *pb.Command) string {
	switch op := cmd.GetRequest().GetOp().(type) {
	case *pb.Request_CloseSession:
		return fmt.Sprintln(cmd.User, op.CloseSession.SessionId)
	case *pb.Request_Release:
		return fmt.Sprintln(cmd.User, op.Release.SessionId, op.Release.Lock, op.Release.Token)
	}
	return ""
}

// adapt returns a copy of cmd that uses the engine's session IDs and is never parked. A set keeps
// once on only one lock, because a leader refuses more, although a log may have them.
func adapt(cmd *pb.Command, ids map[string]string) *pb.Command {
	cmd = proto.CloneOf(cmd)
	hasOnce := false
	for _, claim := range cmd.GetRequest().GetAcquire().GetLocks() {
		if hasOnce {
			claim.Once = ""
		}
		hasOnce = hasOnce || claim.Once != ""
	}
	if message := request.Message(cmd.GetRequest()); message != nil {
		op := message.ProtoReflect()
		opType := op.Descriptor()
		if idField := opType.Fields().ByName("session_id"); idField != nil {
			id := op.Get(idField).String()
			id = cmp.Or(ids[id], id)
			op.Set(idField, protoreflect.ValueOfString(id))
		}
	}
	if acquire := cmd.GetRequest().GetAcquire(); acquire != nil {
		acquire.PollTimeout = durationpb.New(0)
	}
	return cmd
}

func roundTrip(t *testing.T, engine *actors.Engine, cmd *pb.Command) *pb.Response {
	replies := make(chan *pb.Response, 1)
	user := access.Local()
	user.Name = cmd.User
	call := &sequencer.Call{
		User:    user,
		Request: cmd.GetRequest(),
		Reply:   func(r *pb.Response) { replies <- r },
	}
	calls := []*sequencer.Call{call}
	if cmd.GetRequest().GetKeepAlive() != nil {
		// A keepalive on its own would be held back, and so get a later timestamp than in the
		// model.
		closeUnknown := &pb.CloseSessionRequest{SessionId: "unknown"}
		noEffect := &pb.Request{Op: &pb.Request_CloseSession{CloseSession: closeUnknown}}
		calls = append(calls, &sequencer.Call{Request: noEffect, Reply: func(*pb.Response) {}})
	}
	if err := engine.Transport().Send(t.Context(), calls...); err != nil {
		return pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "%v", err).Response()
	}
	select {
	case resp := <-replies:
		return resp
	case <-engine.Done():
		return pb.Errorf(pb.Reason_REASON_STOPPED, "%v", engine.Err()).Response()
	}
}

// journal commits every proposal immediately, and also applies it to an inline follower.
type journal struct {
	replica *sequencer.Replica
	start   time.Time // engine time 0
	term    uint64

	mu       sync.Mutex
	follower *machine.Machine
	emitted  []*pb.Event // by the follower
	applied  uint64
	lastTime time.Duration
}

func (j *journal) Start(replica *sequencer.Replica) error {
	j.replica = replica
	j.lead()
	return nil
}

func (j *journal) Append(p *pb.Proposal) error {
	j.mu.Lock()
	for _, cmd := range p.Commands {
		_, events := machinetest.Apply(j.follower, cmd)
		j.emitted = append(j.emitted, events...)
		j.applied++
		j.lastTime = time.Duration(cmd.Time)
	}
	j.mu.Unlock()
	return j.replica.Apply(sequencer.EntryID{Index: p.Id}, p)
}

func (j *journal) Forward([]*sequencer.Call) bool { return false }

func (j *journal) Stop() {}

// lead starts a new term without any loss of engine time. ConfirmReads is set in even-numbered
// terms.
func (j *journal) lead() {
	j.term++
	j.mu.Lock()
	since := j.start.Add(j.lastTime)
	j.mu.Unlock()
	j.replica.Lead(sequencer.Term{Number: j.term, Since: since, ConfirmReads: j.term%2 == 0})
}

// inject commits a command that no client can request. The engine must be idle.
func (j *journal) inject(cmd *pb.Command) error {
	j.mu.Lock()
	p := &pb.Proposal{Applied: j.applied, Commands: []*pb.Command{cmd}}
	j.mu.Unlock()
	return j.Append(p)
}

// restart replaces the engine's state with a snapshot of itself. The engine must be idle.
func (j *journal) restart() error {
	snapshot, err := j.replica.Snapshot()
	if err != nil {
		return err
	}
	restored, err := restore(snapshot, func() {})
	if err != nil {
		return err
	}
	if err := j.replica.Restore(restored); err != nil {
		return err
	}
	j.lead()
	return nil
}

func (j *journal) events(after uint64) []*pb.Event {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.emitted[after:]
}
