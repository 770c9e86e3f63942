package peer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protodelim"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
)

// maxOutbox limits the messages that wait for a link. Beyond it, they are dropped.
const maxOutbox = 256

var errConnecting = errors.New("still connecting")

// A link is the connection on which this member sends to another. Its Raft stream is one HTTP
// request whose endless body carries the Raft messages. It reconnects until it is closed.
type link struct {
	to     member.Member
	outbox chan *raftpb.Message
	state  atomic.Pointer[linkState]
	heard  atomic.Pointer[time.Time] // when the member last sent a message on its own link, or nil
	retry  chan struct{}             // ends the pause between two attempts

	ctx   context.Context
	close context.CancelFunc
}

// A linkState has either a connection whose Raft stream has been accepted, or an error.
type linkState struct {
	conn *Conn
	err  error
}

func newLink(ctx context.Context, to member.Member) *link {
	l := &link{to: to, outbox: make(chan *raftpb.Message, maxOutbox), retry: make(chan struct{}, 1)}
	l.ctx, l.close = context.WithCancel(ctx)
	l.state.Store(&linkState{err: errConnecting})
	return l
}

func (l *link) retryNow() {
	select {
	case l.retry <- struct{}{}:
	default:
	}
}

// run keeps the link connected. The pause between attempts doubles up to half an election timeout.
func (l *link) run(ls *Links) {
	timeout := ls.dialer.config.Timeout
	var pause time.Duration
	failingSince := time.Now()
	for {
		err := l.stream(ls, l.to)
		// The member may have moved, so if its known address fails, try the one that it announces.
		moved := l.to
		moved.Address = ls.announced(l.to.ID)
		neverConnected := l.state.Load().conn == nil
		if neverConnected && moved.Address != "" && moved.Address != l.to.Address {
			movedErr := l.stream(ls, moved)
			err = fmt.Errorf("%w; %w", err, movedErr)
		}
		previous := l.state.Swap(&linkState{err: err})
		if l.ctx.Err() != nil {
			return
		}
		ls.receiver.ReportUnreachable(l.ctx, l.to.ID)

		if previous.conn != nil {
			pause = 0
			failingSince = time.Now()
		}
		// A member that is starting or restarting is no reason for a warning.
		if time.Since(failingSince) > timeout {
			ls.dialer.config.Logger.Warn("no connection to member "+l.to.Name, "error", err)
		}
		pause = min(max(2*pause, timeout/20), timeout/2)
		select {
		case <-time.After(pause):
		case <-l.retry:
		case <-l.ctx.Done():
			return
		}
		l.dropQueued()
	}
}

// dropQueued drops the messages that have become stale while there was no connection.
func (l *link) dropQueued() {
	for {
		select {
		case <-l.outbox:
		default:
			return
		}
	}
}

// stream opens a connection and sends messages until it fails. It always returns an error.
func (l *link) stream(ls *Links, to member.Member) error {
	conn, err := ls.dialer.Dial(l.ctx, to)
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithCancel(l.ctx)
	defer cancel()
	// A write to a dead peer can block, and only closing the connection interrupts it.
	stop := context.AfterFunc(l.ctx, conn.Close)
	defer stop()

	response, err := conn.Post(l.ctx, raftPath, nil, &outboxReader{outbox: l.outbox, ctx: ctx, cancel: cancel})
	if err != nil {
		return err
	}
	defer response.Close()
	l.state.Store(&linkState{conn: conn})
	// The other member may have restarted, and learns how far it lags from the probe that follows.
	ls.receiver.ReportUnreachable(l.ctx, l.to.ID)

	reason, err := io.ReadAll(io.LimitReader(response, maxRefusalBytes))
	if err != nil {
		return fmt.Errorf("the connection to %s has failed: %w", to.Address, err)
	}
	return fmt.Errorf("%s has ended the connection: %s", to.Address, reason)
}

// An outboxReader is the endless body of a Raft stream.
type outboxReader struct {
	outbox <-chan *raftpb.Message
	ctx    context.Context
	cancel context.CancelFunc
	buf    bytes.Buffer
}

// Read waits for a message, and adds those behind it as far as they fit.
func (r *outboxReader) Read(b []byte) (int, error) {
	for r.buf.Len() == 0 || (len(r.outbox) > 0 && r.buf.Len() < len(b)) {
		select {
		case m := <-r.outbox:
			if _, err := protodelim.MarshalTo(&r.buf, m); err != nil {
				return 0, err
			}
		case <-r.ctx.Done():
			return 0, r.ctx.Err()
		}
	}
	return r.buf.Read(b)
}

// Close interrupts Read. Otherwise net/http would wait for it forever.
func (r *outboxReader) Close() error {
	r.cancel()
	return nil
}
