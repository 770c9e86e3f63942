package locktest

import (
	"context"
	"errors"
	"strings"
	"sync"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

var errDisconnected = errors.New("disconnected by locktest")

// A network is a transport that loses the messages of disconnected sessions.
type network struct {
	engine client.Transport

	mu    sync.Mutex
	names map[string]string // of sessions, by ID
	used  map[string]bool   // the names that sessions have asked for
	// disconnected has an entry for every name that the test has mentioned.
	disconnected map[string]bool
}

func newNetwork(engine client.Transport) *network {
	return &network{
		engine:       engine,
		names:        make(map[string]string),
		used:         make(map[string]bool),
		disconnected: make(map[string]bool),
	}
}

func (n *network) RoundTrip(ctx context.Context, req *pb.Request) (*pb.Response, error) {
	name, ok := n.sessionName(req)
	if !ok {
		return n.engine.RoundTrip(ctx, req)
	}
	if n.isDisconnected(name) {
		return nil, errDisconnected
	}
	resp, err := n.engine.RoundTrip(ctx, req)
	// The session may have been disconnected while its acquire was waiting for the lock.
	if n.isDisconnected(name) {
		return nil, errDisconnected
	}
	if opened := resp.GetOpenSession(); opened != nil {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.names[opened.SessionId] = name
	}
	return resp, err
}

// sessionName returns the name of the session that sends req, if a session does.
func (n *network) sessionName(req *pb.Request) (string, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if open := req.GetOpenSession(); open != nil {
		n.used[open.Name] = true
		return open.Name, true
	}
	if !request.Is(req, request.Session) {
		return "", false
	}
	name, ok := n.names[request.SessionID(req)]
	return name, ok
}

func (n *network) isDisconnected(name string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.disconnected[name]
}

func (n *network) setDisconnected(name string, disconnected bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.disconnected[strings.Clone(name)] = disconnected
}

// reconnectAll reconnects every session. It returns the names that the test has mentioned although
// no session had them.
func (n *network) reconnectAll() (unknown []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for name := range n.disconnected {
		if !n.used[name] {
			unknown = append(unknown, name)
		}
	}
	clear(n.disconnected)
	return unknown
}
