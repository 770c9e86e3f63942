// Package join decides when a member may start Raft, and in which cluster.
//
// A member that has lost its disk has forgotten its votes and the entries that it acknowledged. A
// member with an empty directory therefore starts Raft in only two cases: the whole cluster is new
// (bootstrap.go), or the leader of a running cluster invites it under its new ID. A member that is
// a cluster by itself first makes sure that no listed member holds another one (alone.go).
package join

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/peer"
	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/machine"
)

// errStarting is the reason for waiting during a normal startup. It needs no operator action.
var errStarting = errors.New("it is still starting")

// Config configures a [Joiner].
type Config struct {
	Store *store.Store
	// Contents is what the store held when it was opened.
	Contents *store.Contents
	// Listed maps the names of all members to their addresses. It is nil for a single server.
	Listed map[string]string
	// AwaitInvitation keeps a member with an empty directory from founding a cluster.
	AwaitInvitation bool
	TokenFloor      lease.Token
	// WriteEmptyState writes the state of a new cluster.
	WriteEmptyState func(io.Writer) error
	// Now returns the wall-clock time.
	Now func() time.Time
	// Health is called for each report.
	Health func() Health
	Logger *slog.Logger
}

// A Joiner holds a member's identity. It is safe for concurrent use.
type Joiner struct {
	config Config // without Contents, which would keep the log in memory
	self   member.Member

	// These describe the directory as it was opened.
	hadCluster bool
	wasAlone   bool // its cluster had no other member
	stored     store.Position
	members    *member.Table

	invited chan struct{}             // closed by the first invitation
	cluster atomic.Pointer[uuid.UUID] // nil until Join has succeeded

	mu       sync.Mutex // guards the following fields, and serializes writes of the identity
	identity member.Identity
	final    bool  // the cluster in the identity can no longer change
	waiting  error // why Join has not returned
}

// New returns a joiner.
func New(config Config) *Joiner {
	c := config.Contents
	config.Contents = nil
	id := c.Identity
	return &Joiner{
		config:     config,
		self:       member.Member{ID: id.ID, Name: id.Name, Address: config.Listed[id.Name], Voter: true},
		hadCluster: c.HasCluster(),
		wasAlone:   c.IsAlone(),
		stored:     c.End(),
		members:    c.Members,
		invited:    make(chan struct{}),
		identity:   id,
		final:      c.HasCluster(),
		waiting:    errStarting,
	}
}

// Register makes a server answer [Probe] and [Invite].
func (j *Joiner) Register(server *peer.Server) {
	server.Handle(reportPath, peer.Anyone, func(w http.ResponseWriter, _ *http.Request, _ peer.Sender) error {
		_ = json.NewEncoder(w).Encode(j.Report()) // it fails only if the sender has gone
		return nil
	})
	server.Handle(invitePath, peer.Anyone, func(_ http.ResponseWriter, _ *http.Request, from peer.Sender) error {
		return j.acceptInvitation(from)
	})
}

// Cluster returns the ID of this member's cluster, or uuid.Nil until Join has succeeded.
func (j *Joiner) Cluster() uuid.UUID {
	if id := j.cluster.Load(); id != nil {
		return *id
	}
	return uuid.Nil
}

// Waiting returns why Join has not succeeded yet, or nil if it has.
func (j *Joiner) Waiting() error {
	if j.cluster.Load() != nil {
		return nil
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.waiting
}

// Report returns what this member says about itself.
func (j *Joiner) Report() *Report {
	j.mu.Lock()
	defer j.mu.Unlock()
	return &Report{
		Identity:   j.identity,
		Joined:     j.final,
		Stored:     j.stored,
		Listed:     j.config.Listed,
		TokenFloor: j.config.TokenFloor,
		Version:    machine.ClusterVersion,
		Time:       j.config.Now(),
		Health:     j.config.Health(),
	}
}

// Join waits until this member may start Raft, and prepares the store for that. It owns the store
// until it returns. The dialer is nil for a single server.
func (j *Joiner) Join(ctx context.Context, dialer *peer.Dialer) (err error) {
	switch {
	case j.wasAlone && len(j.config.Listed) > 1:
		err = j.poll(ctx, dialer, j.confirmAlone)
	case !j.hadCluster && j.config.Listed != nil:
		err = j.poll(ctx, dialer, j.discover)
	case !j.hadCluster: // a new single server
		err = j.setFounders([]member.Member{j.self}, true)
	}
	if err != nil {
		return err
	}

	id := j.Report().Identity
	if len(id.Founders) > 0 && j.stored.Index == 0 {
		if err := j.config.Store.Bootstrap(id.Founders, j.config.WriteEmptyState); err != nil {
			return err
		}
	}
	j.cluster.Store(&id.Cluster)
	return nil
}

// poll calls try until it returns nil, this member is invited or the store fails. It publishes each
// error of try as the reason for waiting.
func (j *Joiner) poll(ctx context.Context, dialer *peer.Dialer, try func(context.Context, *peer.Dialer) error) error {
	const pollsPerTimeout = 16
	warnings := reasonLog{logger: j.config.Logger}
	for {
		reason := try(ctx, dialer)
		if reason == nil {
			return nil
		}
		if ctx.Err() == nil && j.setWaiting(reason) {
			warnings.log(reason)
		}
		select {
		case <-time.After(dialer.Timeout() / pollsPerTimeout):
		case err := <-j.config.Store.Failed():
			return err
		case <-j.invited:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// setWaiting publishes the reason for waiting. It returns false if the member has just been
// invited.
func (j *Joiner) setWaiting(reason error) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.final && !j.hadCluster {
		return false
	}
	j.waiting = reason
	return true
}

// maxWarningPause limits the time for which a reasonLog holds back a new reason.
const maxWarningPause = 30 * time.Second

// A reasonLog logs each new reason for waiting. It slows down, because the text of a network error
// can change with every attempt.
type reasonLog struct {
	logger *slog.Logger
	last   string
	logged time.Time
	pause  time.Duration
}

func (l *reasonLog) log(reason error) {
	if reason == errStarting || reason.Error() == l.last || time.Since(l.logged) < l.pause {
		return
	}
	l.logger.Warn("waiting to join a cluster", "reason", reason)
	l.last = reason.Error()
	l.logged = time.Now()
	l.pause = min(2*l.pause+time.Second, maxWarningPause)
}

// acceptInvitation joins a running cluster at its leader's request.
func (j *Joiner) acceptInvitation(from peer.Sender) error {
	if from.Cluster == uuid.Nil {
		return fmt.Errorf("member %q has no cluster", from.Name)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.setCluster(from.Cluster, nil); err != nil {
		return err
	}
	if j.hadCluster && j.cluster.Load() == nil { // an invitation must not override confirmAlone
		return fmt.Errorf("member %q cannot be added: %w", j.self.Name, j.waiting)
	}
	if !j.final {
		j.final = true
		close(j.invited)
	}
	return nil
}

// setCluster stores a cluster and its founders in the identity. The caller must hold j.mu.
func (j *Joiner) setCluster(cluster uuid.UUID, founders []member.Member) error {
	if cluster == j.identity.Cluster {
		return nil
	}
	if j.final {
		return fmt.Errorf("member %q belongs to cluster %v; to join another one, restart it on a new directory, "+
			"and keep the old one", j.self.Name, j.identity.Cluster)
	}
	next := j.identity
	next.Cluster = cluster
	next.Founders = founders
	if err := j.config.Store.SetIdentity(next); err != nil {
		return err
	}
	j.identity = next
	return nil
}

// others returns the listed members other than this one, by name. Their IDs are unknown.
func (j *Joiner) others() (others []member.Member) {
	for _, name := range slices.Sorted(maps.Keys(j.config.Listed)) {
		if name != j.self.Name {
			others = append(others, member.Member{Name: name, Address: j.config.Listed[name]})
		}
	}
	return others
}
