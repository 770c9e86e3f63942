package server

import (
	"context"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

const (
	// userHeader carries the user of a forwarded call, with its roles and quota, as JSON in base64.
	// Only the members' port reads it.
	userHeader = "Lkactor-User"
	// memberTimeout limits a dial or a ping between members. It is short because clients wait
	// until the follower notices that the leader is gone.
	memberTimeout = time.Second
	// abortDelay is how long a forwarded call may continue after the leader has changed. After an
	// orderly transfer, the old leader uses that time to report a definite outcome.
	abortDelay = 100 * time.Millisecond
	// adminAbortDelay is like abortDelay for admin calls. It is longer because TransferLeader
	// collects the cluster's status after the transfer.
	adminAbortDelay = 5 * time.Second
)

var errDial = errors.New("cannot connect to the leader")

// forwardedUser is the authenticator of the members' port. The journal has authenticated the
// member, and the member has authenticated the user.
func forwardedUser(r *http.Request) (requestUser, *pb.Error) {
	user := new(access.User)
	data, err := base64.StdEncoding.DecodeString(r.Header.Get(userHeader))
	if err != nil {
		return requestUser{}, pb.Errorf(pb.Reason_REASON_UNAUTHENTICATED, "%s: %v", userHeader, err)
	}
	if err := json.Unmarshal(data, user); err != nil {
		return requestUser{}, pb.Errorf(pb.Reason_REASON_UNAUTHENTICATED, "%s: %v", userHeader, err)
	}
	return requestUser{User: user, forwarded: true}, nil
}

// peers connects to the other members. The host in a URL is a member's name in hexadecimal.
type peers struct {
	client *http.Client
	last   atomic.Pointer[peer] // the most recent leader
}

// A peer holds the RPC clients for a leader.
type peer struct {
	term  context.Context // canceled when this member no longer considers it the leader
	locks pbconnect.LockServiceClient
	admin pbconnect.AdminServiceClient
}

func newPeers(dial func(ctx context.Context, member string) (net.Conn, error)) *peers {
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true) // the journal's connections have their own TLS
	dialMember := func(ctx context.Context, _, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, memberTimeout)
		defer cancel()
		host, _, _ := net.SplitHostPort(address)
		name, _ := hex.DecodeString(host)
		conn, err := dial(ctx, string(name))
		if err != nil {
			return nil, fmt.Errorf("%w %q: %v", errDial, name, err)
		}
		return conn, nil
	}
	transport := &http.Transport{
		Protocols:       protocols,
		IdleConnTimeout: idleTimeout / 2,
		HTTP2:           &http.HTTP2Config{SendPingTimeout: memberTimeout / 2, PingTimeout: memberTimeout},
		DialContext:     dialMember,
	}
	return &peers{client: &http.Client{Transport: transport}}
}

func (ps *peers) get(term context.Context, name string) *peer {
	p := ps.last.Load()
	if p == nil || p.term != term {
		base := "http://" + hex.EncodeToString([]byte(name))
		p = &peer{
			term:  term,
			locks: pbconnect.NewLockServiceClient(ps.client, base),
			admin: pbconnect.NewAdminServiceClient(ps.client, base),
		}
		ps.last.Store(p)
	}
	return p
}

// remoteLeader returns the member to which a call must be forwarded, or nil to handle it locally.
func (s *Server) remoteLeader(user requestUser) *peer {
	journal := s.config.Journal
	if journal == nil || user.forwarded {
		return nil
	}
	leader, term := journal.WatchLeader()
	if leader == "" || leader == journal.Member() {
		return nil
	}
	return s.peers.get(term, leader)
}

// callAs runs one RPC to a peer on behalf of user. A transport error is REASON_NOT_LOGGED only if
// the RPC never had a connection. Otherwise the leader may have received it.
//
// The RPC is aborted once the leader has changed and grace has elapsed, because a stalled leader
// may answer pings but not calls.
func (p *peer) callAs(ctx context.Context, user *access.User, grace time.Duration,
	rpc func(context.Context) error,
) *pb.Error {
	ctx, abort := context.WithCancel(ctx)
	defer abort()
	stopWatching := context.AfterFunc(p.term, func() { time.AfterFunc(grace, abort) })
	defer stopWatching()

	var connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) },
	})
	ctx, info := connect.NewClientContext(ctx)
	data, _ := json.Marshal(user) // it has only strings and numbers
	info.RequestHeader().Set(userHeader, base64.StdEncoding.EncodeToString(data))

	err := rpc(ctx)
	if err == nil {
		return nil
	}
	if errors.Is(err, errDial) && !connected.Load() {
		return pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "%v", err)
	}
	return asError(err)
}

// forward sends calls to the leader as one Batch and runs their callbacks as responses arrive. An
// error applies to the calls that have no response yet.
func (p *peer) forward(ctx context.Context, user *access.User, calls []*sequencer.Call) *pb.Error {
	batch := &pb.BatchRequest{Requests: make([]*pb.Request, len(calls))}
	for i, call := range calls {
		batch.Requests[i] = call.Request
	}
	return p.callAs(ctx, user, abortDelay, func(ctx context.Context) error {
		stream, err := p.locks.Batch(ctx, batch)
		if err != nil {
			return err
		}
		defer stream.Close()
		batch.Requests = nil // a parked request must not keep the others in memory
		for first := true; stream.Receive(); first = false {
			for _, item := range stream.Msg().Items {
				calls[item.Index].Reply(item.Response)
				calls[item.Index] = nil
			}
			stream.Msg().Items = nil
			if first { // the first message answers every request that is not parked
				for _, call := range calls {
					if call != nil {
						call.Parked()
					}
				}
			}
		}
		return stream.Err()
	})
}
