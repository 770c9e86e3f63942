package durable

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/machine"
)

// Every connection between members starts with a handshake: one line of JSON in each direction. It
// names the format, the cluster and the intended member, so Raft never talks to an incompatible
// program, another cluster or a member that has lost its disk. The fields "lkactor_members" and
// "error" must keep their names, so that any two versions can report a mismatch.

const (
	maxHandshakeBytes = 64 << 10
	handshakeTimeout  = 5 * time.Second
	// maxPendingHandshakes limits the accepted connections that have not completed the handshake.
	maxPendingHandshakes = 256
)

// A purpose is what a connection is for.
type purpose string

const (
	purposeRaft   purpose = "raft"   // Raft RPCs follow
	purposeCalls  purpose = "calls"  // forwarded calls follow; see Journal.Calls
	purposeStatus purpose = "status" // nothing follows
	purposeJoin   purpose = "join"   // the receiver joins the sender's cluster; nothing follows
	purposeDepose purpose = "depose" // a majority wants an election; nothing follows
)

type handshakeRequest struct {
	Format  uint32         `json:"lkactor_members"`
	From    memberIdentity `json:"from"`
	To      raft.ServerID  `json:"to,omitempty"` // empty for any member
	Purpose purpose        `json:"purpose"`
}

type handshakeResponse struct {
	Format  uint32            `json:"lkactor_members"`
	Error   string            `json:"error,omitempty"`
	Member  memberIdentity    `json:"member"`
	Joined  bool              `json:"joined"`  // the responder belongs to Member.Cluster for good
	Members map[string]string `json:"members"` // the responder's Cluster.Members
	Applied uint64            `json:"applied"` // a log index
	Leader  raft.ServerID     `json:"leader,omitempty"`
	Version uint32            `json:"version"` // the newest cluster version that the responder supports
	Time    time.Time         `json:"time"`    // the responder's wall clock

	Stored     Position    `json:"stored"`      // where the responder's log ended when it started
	TokenFloor lease.Token `json:"token_floor"` // the responder's setting

	Problem string     `json:"problem,omitempty"` // see Journal.problem
	Stall   stall      `json:"stall,omitzero"`
	Opposes leadership `json:"opposes,omitzero"` // set if the responder wants an election
}

// timeout returns how long to wait for another member.
func (j *Journal) timeout(ctx context.Context) time.Duration {
	timeout := 2 * j.options.Cluster.Timeout
	if deadline, ok := ctx.Deadline(); ok {
		return min(time.Until(deadline), timeout)
	}
	return timeout
}

// probe returns the status of another member.
func (j *Journal) probe(to raft.ServerAddress, timeout time.Duration) (*handshakeResponse, error) {
	conn, resp, err := j.connect(to, purposeStatus, timeout)
	if err == nil {
		_ = conn.Close()
	}
	return resp, err
}

// connect dials a member and performs the handshake. The caller must close the connection.
func (j *Journal) connect(
	to raft.ServerAddress, p purpose, timeout time.Duration,
) (net.Conn, *handshakeResponse, error) {
	id, address := splitAddress(to)
	conn, err := j.options.Cluster.network.Dial(address, timeout)
	if err != nil {
		return nil, nil, fmt.Errorf("connecting to %s: %w", address, err)
	}
	_ = conn.SetDeadline(time.Now().Add(timeout))
	req := &handshakeRequest{Format: formatVersion, From: j.identity(), To: id, Purpose: p}
	resp, err := handshake(conn, req)
	if err == nil {
		err = checkCertificate(conn, resp.Member, id)
	}
	if err != nil {
		_ = conn.Close()
		return nil, nil, fmt.Errorf("handshake with %s: %w", address, err)
	}
	_ = conn.SetDeadline(time.Time{})
	return conn, resp, nil
}

func handshake(conn net.Conn, req *handshakeRequest) (*handshakeResponse, error) {
	const hint = "check that this is a member's port and that the TLS settings match"
	if err := json.NewEncoder(conn).Encode(req); err != nil {
		return nil, fmt.Errorf("%w; %s", err, hint)
	}
	resp := new(handshakeResponse)
	if err := readJSONLine(conn, resp); err != nil {
		return nil, fmt.Errorf("%w; %s", err, hint)
	}
	if err := checkFormat(resp.Format); err != nil {
		return nil, err
	}
	if resp.Error != "" {
		return nil, errors.New(resp.Error)
	}
	return resp, nil
}

// answerHandshake returns the response to another member's request.
func (j *Journal) answerHandshake(req *handshakeRequest) *handshakeResponse {
	j.mu.Lock()
	defer j.mu.Unlock()
	err := j.checkHandshake(req)
	if err == nil && req.Purpose == purposeJoin {
		err = j.acceptInvitation(req.From.Cluster)
	}
	if err != nil {
		j.throttled.log(slog.LevelWarn, "rejected a connection from a member", "from", req.From.ID, "error", err)
		return &handshakeResponse{Format: formatVersion, Error: err.Error()}
	}
	if req.Purpose == purposeDepose {
		j.depose()
	}

	resp := &handshakeResponse{
		Format:  formatVersion,
		Member:  j.self,
		Joined:  j.joining || j.stored.hasCluster,
		Members: j.options.Cluster.Members,
		Version: machine.ClusterVersion,
		Time:    time.Now(),

		Stored:     j.stored.end,
		TokenFloor: j.replica.TokenFloor(),
	}
	if j.hasJoined() {
		_, resp.Leader = j.raft.LeaderWithID()
		resp.Applied = j.raft.AppliedIndex()
		resp.Problem = j.problem()
		resp.Stall = j.tasks.stall()
		if c := j.currentComplaint(); c != nil && c.wantsElection {
			resp.Opposes = c.leadership
		}
	}
	return resp
}

// checkHandshake returns why a request must be rejected, or nil. The caller must hold j.mu.
func (j *Journal) checkHandshake(req *handshakeRequest) error {
	switch {
	case req.Format != formatVersion:
		return fmt.Errorf("member %q rejects %q: %w", j.Member(), req.From.Name, checkFormat(req.Format))
	case req.To != "" && req.To != j.id:
		return fmt.Errorf("this is member %q, not %q; either two members have the same address, "+
			"or one has lost its disk and must be replaced", j.id, req.To)
	case req.Purpose == purposeStatus:
		return nil // members query each other before they share a cluster
	case req.From.Name == j.Member() && req.From.ID != j.id:
		return fmt.Errorf("two members are named %q", j.Member())
	case req.Purpose == purposeJoin:
		return nil // acceptInvitation checks the cluster
	case !j.hasJoined():
		return fmt.Errorf("member %q has not joined a cluster yet", j.Member())
	case req.From.Cluster != j.self.Cluster:
		return fmt.Errorf("member %q belongs to cluster %v, not %v", j.Member(), j.self.Cluster, req.From.Cluster)
	}
	return nil
}

// readJSONLine decodes one line into v. It does not read ahead, because another protocol follows.
func readJSONLine(in io.Reader, v any) error {
	var line []byte
	next := make([]byte, 1)
	for len(line) < maxHandshakeBytes {
		if _, err := io.ReadFull(in, next); err != nil {
			return err
		}
		if next[0] == '\n' {
			return json.Unmarshal(line, v)
		}
		line = append(line, next[0])
	}
	return fmt.Errorf("the handshake exceeds %d bytes", maxHandshakeBytes)
}
