// Package maintenance carries out what operators ask of a cluster: changes of members, transfers of
// leadership, backups, the history and the status. A follower passes all but the last two on to the
// leader.
package maintenance

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/apply"
	"github.com/leasekeeper/lkactor/actors/durable/internal/join"
	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/node"
	"github.com/leasekeeper/lkactor/actors/durable/internal/peer"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	// actionPath takes an Action and responds with an outcome, both in JSON.
	actionPath = "/action"
	// backupPath responds with a backup.
	backupPath = "/backup"
	// dialBackPath makes the receiver probe the sender. It responds with the error as a JSON string,
	// which is empty on success.
	dialBackPath = "/dial-back"

	maxActionBytes = 64 << 10
	// maxStatusCalls limits the calls of Status that run at once; the others wait. Each opens several
	// connections between members, which must not take the file descriptors that the log needs.
	maxStatusCalls = 4
	// pollInterval is how often an action checks its progress.
	pollInterval = 20 * time.Millisecond
	// abortDelay is how long a forwarded action may continue after the leader has changed, in case
	// the old leader has stalled. A transfer needs some of that time to respond.
	abortDelay = 5 * time.Second
)

// Config configures a [Service].
type Config struct {
	Self    member.Member
	Node    *node.Node
	Joiner  *join.Joiner
	Replica *sequencer.Replica
	// Dialer and Links are nil for a single server.
	Dialer *peer.Dialer
	Links  *peer.Links
	// CheckAddress returns an error if a member must not have an address.
	CheckAddress func(string) error
	// LeaderSince returns when the leader of a term took over, or nil.
	LeaderSince func(term uint64) *timestamppb.Timestamp
}

// A Service carries out maintenance on one member. It is safe for concurrent use.
type Service struct {
	cluster   *cluster
	changing  *semaphore.Weighted // held during a step that changes the members
	backingUp *semaphore.Weighted // held during a backup
	probing   *semaphore.Weighted // see maxStatusCalls
}

// New returns a Service.
func New(config Config) *Service {
	return &Service{
		cluster:   &cluster{config},
		changing:  semaphore.NewWeighted(1),
		backingUp: semaphore.NewWeighted(1),
		probing:   semaphore.NewWeighted(maxStatusCalls),
	}
}

// Register makes a server accept the actions and backups that followers forward, and the requests
// that Status sends.
func (s *Service) Register(server *peer.Server) {
	server.Handle(dialBackPath, peer.KnownMembers, s.cluster.serveDialBack)
	server.Handle(actionPath, peer.KnownMembers, s.serveAction)
	server.Handle(backupPath, peer.KnownMembers, s.serveBackup)
}

// A Kind is a kind of [Action].
type Kind string

// The methods of durable.Journal document the kinds.
const (
	Add      Kind = "add"
	Replace  Kind = "replace"
	Remove   Kind = "remove"
	Transfer Kind = "transfer"
)

// An Action is a change to a cluster.
type Action struct {
	Kind    Kind   `json:"kind"`
	Name    string `json:"name"`
	Address string `json:"address,omitempty"`
}

// An outcome is the result of a forwarded action. It is zero after a success.
type outcome struct {
	Error  string    `json:"error,omitempty"`
	Reason pb.Reason `json:"reason,omitempty"` // if the error wraps a *pb.Error
}

// Do carries out an action on the leader.
func (s *Service) Do(ctx context.Context, action Action) error {
	view, err := s.cluster.view()
	if err != nil {
		return err
	}
	if view.Leader.ID == s.cluster.Self.ID {
		return s.doHere(ctx, action)
	}

	ctx, cancel := whileLeads(ctx, view)
	defer cancel()
	response, err := s.send(ctx, view.Leader, action)
	if err != nil {
		return forwardingError(view, err)
	}
	defer response.Close()
	var result outcome
	if err := json.NewDecoder(io.LimitReader(response, maxActionBytes)).Decode(&result); err != nil {
		return forwardingError(view, err)
	}
	switch {
	case result.Reason != pb.Reason_REASON_UNSPECIFIED:
		return pb.Errorf(result.Reason, "%s", result.Error)
	case result.Error != "":
		return errors.New(result.Error)
	}
	if action.Kind == Transfer && action.Name != view.Leader.Name {
		s.cluster.awaitLeader(ctx, view.Term+1) // so that this member's status shows the result
	}
	return nil
}

// send posts an action on the link to the leader, which works even if the leader accepts no new
// connections.
func (s *Service) send(ctx context.Context, leader member.Member, action Action) (io.ReadCloser, error) {
	body, _ := json.Marshal(action) // it has only strings
	removes := action.Kind == Remove || action.Kind == Replace
	if removes && action.Name == s.cluster.Self.Name {
		// The removal closes this member's link, and the response would be lost.
		return s.cluster.Dialer.Post(ctx, leader, actionPath, bytes.NewReader(body))
	}
	conn, err := s.cluster.Links.Conn(leader.ID)
	if err != nil {
		return nil, &peer.RefusedError{Reason: err.Error()}
	}
	return conn.Post(ctx, actionPath, nil, bytes.NewReader(body))
}

// whileLeads returns a context for a request to the leader that view names. It is canceled
// abortDelay after the term or the leader changes.
func whileLeads(ctx context.Context, view *node.View) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(view.Context, func() { time.AfterFunc(abortDelay, cancel) })
	return ctx, func() {
		stop()
		cancel()
	}
}

func forwardingError(view *node.View, err error) error {
	reason := pb.Reason_REASON_OUTCOME_UNKNOWN
	if _, refused := errors.AsType[*peer.RefusedError](err); refused {
		reason = pb.Reason_REASON_NOT_LOGGED
	}
	return pb.Errorf(reason, "forwarding to the leader %q: %v", view.Leader.Name, err)
}

func (s *Service) serveAction(w http.ResponseWriter, r *http.Request, _ peer.Sender) error {
	var action Action
	if err := json.NewDecoder(io.LimitReader(r.Body, maxActionBytes)).Decode(&action); err != nil {
		return fmt.Errorf("invalid action: %w", err)
	}
	var result outcome
	if err := s.doHere(r.Context(), action); err != nil {
		detail, _ := errors.AsType[*pb.Error](err)
		result = outcome{Error: err.Error(), Reason: detail.GetReason()}
	}
	_ = json.NewEncoder(w).Encode(result) // it fails only if the sender has gone
	return nil
}

// doHere carries out an action if this member is the leader. It never forwards it.
func (s *Service) doHere(ctx context.Context, action Action) error {
	view, err := s.cluster.confirmLeadership(ctx)
	if err != nil {
		return err
	}
	isSelf := action.Name == s.cluster.Self.Name
	if action.Kind == Transfer && isSelf {
		return nil
	}
	if s.cluster.Dialer == nil {
		return errors.New("this is a single server; restart it with Config.Cluster listing all members, " +
			"start the others with the same list, and then add them")
	}
	if isSelf && (action.Kind == Replace || action.Kind == Remove) {
		return errors.New("it is the leader; use TransferLeader first")
	}

	l := &leadership{cluster: s.cluster, view: view, changing: s.changing}
	switch action.Kind {
	case Add:
		return l.add(ctx, action.Name, action.Address)
	case Replace:
		return l.replace(ctx, action.Name, action.Address)
	case Remove:
		return l.remove(ctx, action.Name)
	case Transfer:
		return l.transfer(ctx, action.Name)
	}
	return fmt.Errorf("unknown cluster action %q", action.Kind)
}

// Resign transfers leadership to any other voter, if this member has it.
func (s *Service) Resign(ctx context.Context) {
	view := s.cluster.Node.View()
	if view.Leader.ID == s.cluster.Self.ID && s.cluster.Dialer != nil {
		l := &leadership{cluster: s.cluster, view: view}
		_ = l.transfer(ctx, "") // on failure, the other members hold an election
	}
}

// Status returns this member's view of the cluster.
func (s *Service) Status(ctx context.Context) (*pb.ClusterStatus, error) {
	if err := s.probing.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer s.probing.Release(1)
	return s.cluster.status(ctx)
}

// EnableVersions runs until the node stops. Whenever this member leads, it enables newer cluster
// versions as soon as every member supports them.
func (s *Service) EnableVersions() {
	for view := range s.cluster.Node.Views() {
		if view.Leader.ID == s.cluster.Self.ID {
			l := &leadership{cluster: s.cluster, view: view}
			l.enableVersions()
		}
	}
}

// Backup writes the leader's state to out. An error that wraps a *pb.Error with REASON_NOT_LOGGED
// means that it has written nothing.
func (s *Service) Backup(ctx context.Context, out io.Writer) error {
	view, err := s.cluster.view()
	if err != nil {
		return err
	}
	if view.Leader.ID == s.cluster.Self.ID {
		if _, err := s.cluster.confirmLeadership(ctx); err != nil {
			return err
		}
		return s.writeBackup(ctx, out)
	}

	ctx, cancel := whileLeads(ctx, view)
	defer cancel()
	response, err := s.cluster.Dialer.Post(ctx, view.Leader, backupPath, nil)
	if err != nil {
		return forwardingError(view, err)
	}
	defer response.Close()
	_, err = io.Copy(out, response)
	return err
}

func (s *Service) serveBackup(w http.ResponseWriter, r *http.Request, _ peer.Sender) error {
	if _, err := s.cluster.confirmLeadership(r.Context()); err != nil {
		return err
	}
	if err := s.writeBackup(r.Context(), w); err != nil {
		panic(http.ErrAbortHandler) // a response that ended normally would pass for a whole backup
	}
	return nil
}

func (s *Service) writeBackup(ctx context.Context, out io.Writer) error {
	if err := s.backingUp.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.backingUp.Release(1)
	state, err := s.cluster.Replica.Snapshot()
	if err != nil {
		return err
	}
	return apply.WriteBackup(ctx, out, state)
}
