package job

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"

	"github.com/asynkron/protoactor-go/actor"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// NewTransport returns a transport for [client.New] that sends requests to the PID of an engine,
// usually in another process. The caller starts Proto.Actor's remote package on system. The client
// logs to the logger of system.
//
// Any remote peer can stop the engine or use any session, so this is only for trusted networks.
func NewTransport(system *actor.ActorSystem, engine *actor.PID) client.Transport {
	return &transport{system: system, engine: engine}
}

type transport struct {
	system *actor.ActorSystem
	engine *actor.PID
}

func (t *transport) Logger() *slog.Logger { return t.system.Logger() }

func (t *transport) RoundTrip(ctx context.Context, req *pb.Request) (*pb.Response, error) {
	// Check that req can be encoded. The remote package does not report encoding errors, so the
	// client would otherwise retry forever.
	if _, err := proto.Marshal(req); err != nil {
		return pb.Errorf(pb.Reason_REASON_INVALID_ARGUMENT, "encode request: %v", err).Response(), nil
	}
	// The name is random because a restarted process must not receive its predecessor's responses.
	replies := make(replyProcess, 1)
	sender, _ := t.system.ProcessRegistry.Add(replies, "lkactor-reply-"+rand.Text())
	defer t.system.ProcessRegistry.Remove(sender)

	// This uses the host's root context, because a remote call may need its headers.
	t.system.Root.RequestWithCustomSender(t.engine, req, sender)
	select {
	case msg := <-replies:
		// Treat REASON_STOPPED as a transport error, which the client retries. Unlike an embedded
		// engine, a remote engine may be restarted under the same PID.
		resp, ok := msg.(*pb.Response)
		if ok && resp.GetError().GetReason() != pb.Reason_REASON_STOPPED {
			return resp, nil
		}
		return nil, fmt.Errorf("no engine %q is reachable at %s", t.engine.Id, t.engine.Address)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// replyProcess is an actor.Process that receives one message. Unlike an actor.Future, it can be
// used in a select statement.
type replyProcess chan any

func (p replyProcess) SendUserMessage(_ *actor.PID, msg any) {
	select {
	case p <- actor.UnwrapEnvelopeMessage(msg):
	default:
	}
}

func (replyProcess) SendSystemMessage(*actor.PID, any) {}

func (replyProcess) Stop(*actor.PID) {}
