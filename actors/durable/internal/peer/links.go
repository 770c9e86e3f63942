package peer

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protodelim"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
)

const (
	// raftPath takes an endless body of Raft messages, each prefixed with its size as a varint.
	raftPath = "/raft"
	// snapshotPath takes the sender's term in 8 bytes, followed by a snapshot file.
	snapshotPath = "/snapshot"

	// maxMessageBytes limits a Raft message. It is far above the size of the largest proposal.
	maxMessageBytes = 64 << 20
	// maxInboundLinks limits the links to senders that this member's table of members does not
	// list.
	maxInboundLinks = 32
)

// A Receiver is where Raft's messages end up. See node.Node for its methods.
type Receiver interface {
	Receive(from member.Member, m *raftpb.Message) error
	ReceiveSnapshot(ctx context.Context, from member.Member, term uint64, file io.Reader) error
	ReportUnreachable(ctx context.Context, id uint64)
}

// Links keeps a link to each other member, and implements node.Network with them. It is safe for
// concurrent use.
//
// A link carries only the messages that this member sends. The responses arrive on the other
// member's link. So a leader that accepts no connections hears no responses, and steps down. For
// the same reason, forwarded calls use the link too: a follower that cannot forward to the leader
// does not count toward its quorum.
//
// A member that lags may not know its leader, or only an old address of it, and must still respond.
// So every sender of a Raft stream gets a link too, and the address that it announces is tried if
// the one in the table fails.
//
// A member that starts while the DNS is down knows no IP addresses, but the others remember its
// own. It answers them at the IP addresses from which their streams come. That is safe even if a
// proxy or NAT makes those wrong, because every connection verifies the member at its other end.
// It cannot work if the member's own address has changed, or if all members have restarted.
type Links struct {
	ctx      context.Context
	dialer   *Dialer
	receiver Receiver

	mu      sync.Mutex
	peers   []member.Member  // from SetPeers
	inbound []*Sender        // the senders of the open Raft streams, oldest first
	links   map[uint64]*link // by member ID
	running sync.WaitGroup
}

// NewLinks registers Raft's handlers with a server. The links close when ctx is done.
func NewLinks(ctx context.Context, server *Server, receiver Receiver) *Links {
	ls := &Links{ctx: ctx, dialer: server.dialer, receiver: receiver}
	server.Handle(raftPath, SameCluster, ls.serveMessages)
	server.Handle(snapshotPath, SameCluster, ls.serveSnapshot)
	return ls
}

// SetPeers implements node.Network.
func (ls *Links) SetPeers(peers []member.Member) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.peers = peers
	ls.update()
}

// addInbound registers the sender of a Raft stream, until the caller calls remove.
func (ls *Links) addInbound(from Sender) (remove func()) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.inbound = append(ls.inbound, &from)
	ls.update()
	if l := ls.links[from.ID]; l != nil {
		l.retryNow() // the member is evidently running
	}
	return func() {
		ls.mu.Lock()
		defer ls.mu.Unlock()
		ls.inbound = slices.DeleteFunc(ls.inbound, func(s *Sender) bool { return s == &from })
		ls.update()
	}
}

// announced returns the address that a member gives in its newest Raft stream, or "".
func (ls *Links) announced(id uint64) string {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, m := range slices.Backward(ls.inbound) {
		if m.ID == id {
			return m.Address
		}
	}
	return ""
}

// update opens and closes links to match the peers and the senders. The caller must hold ls.mu.
func (ls *Links) update() {
	wanted := make(map[uint64]member.Member)
	newest := ls.inbound[max(len(ls.inbound)-maxInboundLinks, 0):]
	for _, from := range newest {
		if from.checkNotRemoved(ls.dialer.config.Members()) == nil {
			wanted[from.ID] = from.Member
		}
	}
	for _, m := range ls.peers {
		wanted[m.ID] = m
	}

	next := make(map[uint64]*link)
	for id, m := range wanted {
		l := ls.links[id]
		if l == nil || l.to.Address != m.Address {
			l = newLink(ls.ctx, m)
			ls.running.Go(func() { l.run(ls) })
		}
		next[id] = l
	}
	for id, l := range ls.links {
		if next[id] != l {
			l.close()
		}
	}
	ls.links = next
}

// Wait waits until all links have closed. The server must be closed, and SetPeers must not be
// called any more.
func (ls *Links) Wait() { ls.running.Wait() }

func (ls *Links) link(id uint64) *link {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return ls.links[id]
}

// Conn returns the connection of the link to a member, or the reason why there is none. It never
// dials. The caller must not close the connection.
func (ls *Links) Conn(id uint64) (*Conn, error) {
	l := ls.link(id)
	if l == nil {
		return nil, errConnecting
	}
	state := l.state.Load()
	return state.conn, state.err
}

// Responds reports whether the link to a member is connected, and the member has recently sent a
// Raft message. Followers send only to the leader, so only the leader can tell. It never dials.
func (ls *Links) Responds(id uint64) bool {
	l := ls.link(id)
	if l == nil || l.state.Load().conn == nil {
		return false
	}
	heard := l.heard.Load()
	return heard != nil && time.Since(*heard) < ls.dialer.Timeout()
}

// Send implements node.Network.
func (ls *Links) Send(m *raftpb.Message) {
	l := ls.link(m.GetTo())
	if l == nil {
		return
	}
	select {
	case l.outbox <- m:
	default:
	}
}

// SendSnapshot implements node.Network. It uses a connection of its own, so that heartbeats do not
// wait behind the file.
func (ls *Links) SendSnapshot(ctx context.Context, to member.Member, term uint64, file io.Reader) error {
	if conn, err := ls.Conn(to.ID); err == nil {
		to = conn.to // the table may have an old address
	}
	header := bytes.NewReader(binary.BigEndian.AppendUint64(nil, term))
	response, err := ls.dialer.Post(ctx, to, snapshotPath, io.MultiReader(header, file))
	if err != nil {
		return err
	}
	return response.Close()
}

func (ls *Links) serveSnapshot(_ http.ResponseWriter, r *http.Request, from Sender) error {
	var term uint64
	if err := binary.Read(r.Body, binary.BigEndian, &term); err != nil {
		return err
	}
	return ls.receiver.ReceiveSnapshot(r.Context(), from.Member, term, r.Body)
}

// serveMessages receives the messages of another member's link.
func (ls *Links) serveMessages(w http.ResponseWriter, r *http.Request, from Sender) error {
	if ip, _, err := net.SplitHostPort(r.RemoteAddr); err == nil {
		ls.dialer.hosts.Suggest(from.Address, ip)
	}
	remove := ls.addInbound(from)
	defer remove()
	_ = http.NewResponseController(w).Flush() // on failure, reading fails too

	in := bufio.NewReader(r.Body)
	for {
		m := new(raftpb.Message)
		err := protodelim.UnmarshalOptions{MaxSize: maxMessageBytes}.UnmarshalFrom(in, m)
		if err == nil { // the stream may be older than the removal
			err = from.checkNotRemoved(ls.dialer.config.Members())
		}
		if err == nil {
			err = ls.receiver.Receive(from.Member, m)
		}
		if err != nil {
			_, _ = io.WriteString(w, err.Error()) // for the sender's log, if it is still there
			return nil
		}
		if l := ls.link(from.ID); l != nil {
			l.heard.Store(new(time.Now()))
		}
	}
}
