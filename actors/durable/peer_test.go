package durable

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/peer"
	"github.com/leasekeeper/lkactor/actors/testutil/http2test"
)

// These tests are about package peer. They are here because they need the fake network.

var (
	peerA = member.Member{ID: 1, Name: "a", Address: address("a")}
	peerB = member.Member{ID: 2, Name: "b", Address: address("b")}
	peerC = member.Member{ID: 3, Name: "c", Address: address("c")}
)

// peers makes the servers and dialers of a cluster that has no journals.
type peers struct {
	t       *testing.T
	network *fakeNetwork
	cluster uuid.UUID
	table   atomic.Pointer[member.Table]
}

func newPeers(t *testing.T) *peers {
	p := &peers{t: t, network: newNetwork(), cluster: uuid.New()}
	p.table.Store(&member.Table{Members: []member.Member{peerA, peerB, peerC}})
	return p
}

func (p *peers) config(self member.Member) peer.Config {
	return peer.Config{
		Self:    self,
		Cluster: func() uuid.UUID { return p.cluster },
		Members: p.table.Load,
		Network: host{p.network, self.Address},
		Timeout: DefaultTimeout,
		Logger:  slog.New(slog.DiscardHandler),
	}
}

func acceptRequest(http.ResponseWriter, *http.Request, peer.Sender) error { return nil }

// serve starts a server that accepts each request from its audience at the paths /0, /1 and /2.
func (p *peers) serve(config peer.Config) *peer.Server {
	server, err := peer.Listen(config.Self.Address, config)
	must(p.t, err)
	for _, audience := range []peer.Audience{peer.Anyone, peer.SameCluster, peer.KnownMembers} {
		server.Handle(fmt.Sprint("/", audience), audience, acceptRequest)
	}
	server.Start(func(err error) { p.t.Error(err) })
	p.t.Cleanup(server.Close)
	return server
}

// post sends a request for an audience on a new connection.
func (p *peers) post(from peer.Config, to member.Member, audience peer.Audience) error {
	response, err := peer.NewDialer(from).Post(p.t.Context(), to, fmt.Sprint("/", audience), nil)
	if err != nil {
		return err
	}
	return response.Close()
}

// openEnds returns the number of open ends of connections.
func (p *peers) openEnds() (n int) {
	synctest.Wait()
	p.network.change(func() { n = len(p.network.conns) })
	return n
}

// A linkedPeer has links, and records what Raft would receive from them.
type linkedPeer struct {
	*peer.Links
	stop        func()
	received    atomic.Int64
	unreachable atomic.Int64
}

func (p *peers) link(self member.Member, others ...member.Member) *linkedPeer {
	config := p.config(self)
	server := p.serve(config)
	ctx, cancel := context.WithCancel(p.t.Context())
	l := new(linkedPeer)
	l.Links = peer.NewLinks(ctx, server, l)
	l.stop = func() {
		cancel()
		server.Close()
		l.Wait()
	}
	p.t.Cleanup(l.stop)
	l.SetPeers(others)
	synctest.Wait()
	return l
}

func (l *linkedPeer) Receive(member.Member, *raftpb.Message) error {
	l.received.Add(1)
	return nil
}

func (l *linkedPeer) ReceiveSnapshot(_ context.Context, from member.Member, term uint64, file io.Reader) error {
	data, _ := io.ReadAll(file)
	return fmt.Errorf("%s from %s in term %d", data, from.Name, term)
}

func (l *linkedPeer) ReportUnreachable(context.Context, uint64) { l.unreachable.Add(1) }

func (l *linkedPeer) sendTo(m member.Member) {
	l.Send(&raftpb.Message{To: &m.ID})
	synctest.Wait()
}

func (l *linkedPeer) isConnectedTo(m member.Member) bool {
	synctest.Wait()
	_, err := l.Conn(m.ID)
	return err == nil
}

func TestAudiences(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPeers(t)
		p.table.Store(&member.Table{Members: []member.Member{peerA, peerB}, Removed: []member.Member{peerC}})
		p.serve(p.config(peerA))
		inCluster := func(id uuid.UUID, m member.Member) peer.Config {
			config := p.config(m)
			config.Cluster = func() uuid.UUID { return id }
			return config
		}
		unjoined := member.Member{ID: 4, Name: "d", Address: address("d")}
		p.serve(inCluster(uuid.Nil, unjoined))

		for name, test := range map[string]struct {
			from peer.Config
			to   member.Member
			want string // for Anyone, SameCluster and KnownMembers
		}{
			"a known member":        {p.config(peerB), peerA, "+++"},
			"to any ID":             {p.config(peerB), member.Member{Address: peerA.Address}, "+++"},
			"to another ID":         {p.config(peerB), member.Member{ID: 9, Address: peerA.Address}, "---"},
			"an unlisted member":    {p.config(member.Member{ID: 9, Name: "z"}), peerA, "++-"},
			"no ID":                 {p.config(member.Member{Name: "z"}), peerA, "---"},
			"another member's ID":   {p.config(member.Member{ID: peerB.ID, Name: "z"}), peerA, "---"},
			"the addressee's name":  {p.config(member.Member{ID: 9, Name: "a"}), peerA, "+--"},
			"a removed ID":          {p.config(peerC), peerA, "---"},
			"a removed name":        {p.config(member.Member{ID: 9, Name: "c"}), peerA, "+--"},
			"another cluster":       {inCluster(uuid.New(), peerB), peerA, "+--"},
			"neither has a cluster": {inCluster(uuid.Nil, peerB), unjoined, "+--"},
		} {
			got := ""
			for _, audience := range []peer.Audience{peer.Anyone, peer.SameCluster, peer.KnownMembers} {
				err := p.post(test.from, test.to, audience)
				if _, refused := errors.AsType[*peer.RefusedError](err); refused {
					got += "-"
				} else if err == nil {
					got += "+"
				}
			}
			equal(t, name, got, test.want)
		}
		equal(t, "open ends of connections", p.openEnds(), 0)
	})
}

func TestOnlyAnAcceptedRequestKeepsAConnectionOpen(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPeers(t)
		p.serve(p.config(peerA))
		request := func(conn *peer.Conn) error {
			response, err := conn.Post(t.Context(), fmt.Sprint("/", peer.KnownMembers), nil, nil)
			if err == nil {
				response.Close()
			}
			return err
		}
		known, err := peer.NewDialer(p.config(peerB)).Dial(t.Context(), peerA)
		must(t, err)
		must(t, request(known))

		silent := host{p.network, "stranger"}
		oldest, err := silent.Dial(t.Context(), peerA.Address)
		must(t, err)
		for range peer.MaxPendingHandshakes - 1 {
			conn, err := silent.Dial(t.Context(), peerA.Address)
			must(t, err)
			go func() {
				defer conn.Close()
				io.Copy(io.Discard, conn)
			}()
		}
		equal(t, "open ends at the limit", p.openEnds(), 2*(1+peer.MaxPendingHandshakes))

		began := time.Now()
		unknown, err := peer.NewDialer(p.config(member.Member{ID: 9, Name: "z"})).Dial(t.Context(), peerA)
		must(t, err)
		wantError(t, request(unknown), "not a member")
		io.Copy(io.Discard, oldest)
		oldest.Close()
		equal(t, "time until the oldest connection was closed", time.Since(began), 0)

		time.Sleep(peer.HandshakeTimeout)
		equal(t, "open ends after the timeout", p.openEnds(), 2)
		must(t, request(known))
	})
}

func TestPeerServerWaitsForItsHandlers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPeers(t)
		server := p.serve(p.config(peerA))
		server.Handle("/slow", peer.Anyone, func(http.ResponseWriter, *http.Request, peer.Sender) error {
			time.Sleep(time.Second)
			return nil
		})
		failure := make(chan error)
		go func() {
			_, err := peer.NewDialer(p.config(peerB)).Post(t.Context(), peerA, "/slow", nil)
			failure <- err
		}()
		synctest.Wait()
		began := time.Now()
		server.Close()
		equal(t, "time for Close", time.Since(began), time.Second)

		_, refused := errors.AsType[*peer.RefusedError](<-failure)
		equal(t, "an interrupted request counts as refused", refused, false)
		_, refused = errors.AsType[*peer.RefusedError](p.post(p.config(peerB), peerA, peer.Anyone))
		equal(t, "a failed dial counts as refused", refused, true)
	})
}

func TestLinkReconnects(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPeers(t)
		began := time.Now()
		var dials []time.Duration
		p.network.dropDials(func(string, string) bool {
			dials = append(dials, time.Since(began))
			return false
		})
		a := p.link(peerA, peerB)
		time.Sleep(2 * time.Second)
		p.network.dropDials(nil)
		equal(t, "dials", fmt.Sprint(dials), "[0s 50ms 150ms 350ms 750ms 1.25s 1.75s]")
		equal(t, "reports to Raft", a.unreachable.Load(), 7)
		for range 1000 { // more than can wait
			a.sendTo(peerB)
		}

		b := p.link(peerB, peerA)
		equal(t, "connected as soon as the other member is", a.isConnectedTo(peerB), true)
		equal(t, "reports to Raft after connecting", a.unreachable.Load(), 8)
		equal(t, "stale messages", b.received.Load(), 0)
		a.sendTo(peerB)
		equal(t, "messages", b.received.Load(), 1)

		p.network.reset(func(from, _ string) bool { return from == peerA.Address })
		equal(t, "connected after a reset", a.isConnectedTo(peerB), false)
		time.Sleep(50 * time.Millisecond)
		equal(t, "connected after the shortest pause", a.isConnectedTo(peerB), true)
	})
}

func TestMemberRespondsWhileItSendsAndCanBeReached(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPeers(t)
		a := p.link(peerA, peerB)
		b := p.link(peerB, peerA)
		equal(t, "before a message", a.Responds(peerB.ID), false)
		b.sendTo(peerA)
		time.Sleep(2*DefaultTimeout - 1)
		equal(t, "after a message", a.Responds(peerB.ID), true)
		time.Sleep(time.Nanosecond)
		equal(t, "after two timeouts", a.Responds(peerB.ID), false)

		p.network.reset(func(from, _ string) bool { return from == peerA.Address })
		b.sendTo(peerA)
		equal(t, "without a link to it", a.Responds(peerB.ID), false)
	})
}

func TestRemovalEndsAnOpenStream(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPeers(t)
		a := p.link(peerA, peerB)
		b := p.link(peerB, peerA)
		p.table.Store(p.table.Load().Apply(member.Change{Kind: member.Remove, Member: peerB}))
		a.SetPeers(nil)
		equal(t, "connected to the removed member", a.isConnectedTo(peerB), false)
		b.sendTo(peerA)
		equal(t, "messages from the removed member", a.received.Load(), 0)
		equal(t, "open ends of connections", p.openEnds(), 0)
	})
}

func TestLinksToUnlistedSendersAreLimited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const limit = 32
		p := newPeers(t)
		p.link(peerA)
		dialed := func() int {
			synctest.Wait()
			addresses := make(map[string]bool)
			p.network.dropDials(func(_, to string) bool {
				addresses[to] = true
				return false
			})
			time.Sleep(DefaultTimeout)
			p.network.dropDials(nil)
			return len(addresses)
		}

		ctx, hangUp := context.WithCancel(t.Context())
		var senders sync.WaitGroup
		for id := range uint64(limit + 1) {
			senders.Go(func() {
				sender := member.Member{ID: 10 + id, Name: "z", Address: fmt.Sprint("z:", id)}
				endless, w := io.Pipe()
				defer w.Close()
				response, err := peer.NewDialer(p.config(sender)).Post(t.Context(), peerA, "/raft", endless)
				if err == nil {
					<-ctx.Done()
					response.Close()
				}
			})
		}
		equal(t, "links", dialed(), limit)
		hangUp()
		senders.Wait()
		equal(t, "links after the streams have ended", dialed(), 0)
	})
}

func TestSnapshotTravelsWithItsTerm(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPeers(t)
		p.link(peerB)
		err := p.link(peerA).SendSnapshot(t.Context(), peerB, 7, strings.NewReader("file"))
		wantError(t, err, "file from a in term 7")
	})
}

func TestEachConnectionUsesTheCurrentCertificates(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPeers(t)
		var serverTLS, clientTLS atomic.Pointer[tls.Config]
		a := member.Member{ID: peerA.ID, Name: "a", Address: "127.0.0.1:1"}
		server := p.config(a)
		server.TLS = serverTLS.Load
		client := p.config(peerB)
		client.TLS = clientTLS.Load
		old := newAuthority(t)
		serverTLS.Store(old.config("a"))
		clientTLS.Store(old.config("b"))
		p.serve(server)
		must(t, p.post(client, a, peer.KnownMembers))

		// The server has a certificate from a new CA, but still accepts the old one from others.
		renewed := newAuthority(t).config("a")
		renewed.ClientCAs = old.config("").RootCAs
		serverTLS.Store(renewed)
		wantError(t, p.post(client, a, peer.KnownMembers), "unknown authority")
		trusting := old.config("b")
		trusting.RootCAs = renewed.RootCAs
		clientTLS.Store(trusting)
		must(t, p.post(client, a, peer.KnownMembers))

		server.Self.Address = "127.0.0.2:1"
		p.serve(server)
		wantError(t, p.post(client, server.Self, peer.KnownMembers), "not 127.0.0.2")
	})
}

func TestPeerHeaderTableStaysEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeers(t)
		p.serve(p.config(peerA))
		conn, err := p.config(peerB).Network.Dial(t.Context(), peerA.Address)
		must(t, err)
		defer conn.Close()
		used, err := http2test.UsesHeaderTable(conn)
		must(t, err)
		if used {
			t.Error("the table has entries, so any peer can crash an unpatched Go (GO-2026-6617)")
		}
	})
}
