package durable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// singleTimeout is how long a single server waits before it elects itself.
const singleTimeout = 10 * time.Millisecond

// join loads the newest snapshot and starts Raft.
func (j *Journal) join() error {
	r, err := j.newRaft()
	if err != nil {
		return fmt.Errorf("%s: %w", j.dir, err)
	}
	switch c, n := j.options.Cluster, len(r.GetConfiguration().Configuration().Servers); {
	case c == nil && n > 1:
		err = fmt.Errorf("%s belongs to a member of a cluster; set Options.Cluster", j.dir)
	case c != nil && len(c.Members) > 1 && n == 1:
		err = fmt.Errorf("%s holds a one-member cluster, but Cluster.Members lists others; list only this "+
			"member and use AddMember, or empty the directory to join their cluster", j.dir)
	}
	if err != nil {
		return errors.Join(err, r.Shutdown().Error())
	}
	changed := make(chan raft.Observation, 1)
	r.RegisterObserver(raft.NewObserver(changed, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.RaftState, raft.LeaderObservation:
			return true
		}
		return false
	}))
	j.raft = r
	close(j.joined)
	j.workers.run(func() { j.watchLeadership(changed) })
	j.workers.run(j.takeSnapshots)
	return nil
}

// hasJoined reports whether j.raft is set.
func (j *Journal) hasJoined() bool {
	select {
	case <-j.joined:
		return true
	default:
		return false
	}
}

// checkJoined returns an error that explains why j.raft is not set, or nil if it is.
func (j *Journal) checkJoined() error {
	if j.hasJoined() {
		return nil
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "member %q has not joined a cluster: %v", j.Member(), j.waitReason)
}

func (j *Journal) hasRaftState() (bool, error) {
	return raft.HasExistingState(j.store, j.store, j.snapshots)
}

func (j *Journal) newRaft() (r *raft.Raft, err error) {
	hasState, err := j.hasRaftState()
	if err != nil {
		return nil, err
	}
	config, transport := j.raftConfig()
	done := make(chan struct{})
	go func() { // the store exits this goroutine where Raft would panic on its error
		defer close(done)
		if initial := (raft.Configuration{Servers: j.identity().Initial}); !hasState && len(initial.Servers) > 0 {
			err = raft.BootstrapCluster(config, j.store, j.store, j.snapshots, transport, initial)
		}
		if err == nil {
			r, err = raft.NewRaft(config, j.fsm, j.store, j.store, j.snapshots, transport)
		}
	}()
	<-done
	if r == nil {
		_ = transport.(raft.WithClose).Close() // always nil
		return nil, cmp.Or(j.store.Err(), err, errStopped)
	}
	return r, nil
}

func (j *Journal) raftConfig() (*raft.Config, raft.Transport) {
	c := raft.DefaultConfig()
	c.LocalID = j.id
	c.Logger = j.raftLogger()
	c.ShutdownOnRemove = false
	c.MaxAppendEntries = maxAppendEntries
	c.TrailingLogs = 1 // snapshotStore.Create decides what to retain
	// The FSM triggers snapshots by size.
	c.SnapshotThreshold, c.SnapshotInterval = math.MaxUint64, 24*time.Hour
	if j.transport == nil {
		c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = singleTimeout, singleTimeout, singleTimeout
		c.PreVoteDisabled = true
		_, transport := raft.NewInmemTransport(j.localAddress())
		return c, transport
	}
	timeout := j.options.Cluster.Timeout
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = timeout, timeout, timeout
	c.CommitTimeout = min(c.CommitTimeout, timeout/10)
	return c, j.newRaftTransport(c)
}

// raftLogger returns a logger that forwards to the engine's.
func (j *Journal) raftLogger() hclog.Logger {
	logger := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft", Output: io.Discard, Level: hclog.Off})
	logger.RegisterSink(logSink{j.logger, j.options.Cluster != nil})
	return logger
}

// A logSink implements hclog.SinkAdapter. It demotes Raft's routine messages to the debug level.
type logSink struct {
	logger    *slog.Logger
	clustered bool // a single server's warnings are about its own election
}

func (s logSink) Accept(_ string, raftLevel hclog.Level, message string, args ...any) {
	level := slog.LevelDebug
	switch {
	case raftLevel >= hclog.Error:
		level = slog.LevelError
	case raftLevel == hclog.Warn && s.clustered:
		level = slog.LevelWarn
	}
	for i := range args {
		if f, ok := args[i].(hclog.Format); ok {
			args[i] = fmt.Sprintf(f[0].(string), f[1:]...)
		}
	}
	s.logger.Log(context.Background(), level, "raft: "+message, args...)
}
