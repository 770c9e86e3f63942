//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"github.com/leasekeeper/lkactor/bench/internal/harness"
)

// etcdRetry is the interval between attempts during a failover. Without it, a request that a
// follower has forwarded to the dead leader would wait for a timeout of several seconds.
const etcdRetry = 100 * time.Millisecond

// An etcdService runs a cluster of etcd processes behind the interface service, so that the
// benchmarks can compare it with lkactor.
type etcdService struct{ members []*harness.Member }

func newEtcd(binary string, size int) (s etcdService, err error) {
	dir, err := os.MkdirTemp("", "etcd-")
	if err != nil {
		return s, err
	}
	var peers []string
	for i := range size {
		name := fmt.Sprint("m", i)
		host := harness.Loopback()
		m := &harness.Member{
			Name:     name,
			Data:     filepath.Join(dir, name),
			Endpoint: host + ":12379",
			Peer:     host + ":12380",
		}
		s.members = append(s.members, m)
		peers = append(peers, name+"=http://"+m.Peer)
	}
	for _, m := range s.members {
		m.Log = m.Data + ".log"
		clientURL := "http://" + m.Endpoint
		peerURL := "http://" + m.Peer
		m.Args = []string{
			binary, "--name", m.Name, "--data-dir", m.Data, "--initial-cluster", strings.Join(peers, ","),
			"--listen-client-urls", clientURL, "--advertise-client-urls", clientURL,
			"--listen-peer-urls", peerURL, "--initial-advertise-peer-urls", peerURL,
			"--log-level", "error", // otherwise etcd spends time on a warning for each slow request
		}
	}
	return s, nil
}

func (s etcdService) start(ctx context.Context) (leader int, err error) {
	for _, m := range s.members {
		if !m.Running() {
			if err := m.Start(); err != nil {
				return 0, err
			}
		}
	}
	err = harness.Retry(ctx, func(ctx context.Context) error {
		hasLeader := false
		for i, m := range s.members {
			status, err := s.status(ctx, i)
			if err != nil {
				return fmt.Errorf("etcd: %w; see %s", err, m.Log)
			}
			if status.Leader == status.Header.MemberId {
				leader = i
				hasLeader = true
			}
		}
		if !hasLeader {
			return errors.New("etcd has no leader")
		}
		return nil
	})
	return leader, err
}

// status returns the status of a member once it has caught up.
func (s etcdService) status(ctx context.Context, member int) (*clientv3.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, 900*time.Millisecond) // less than gRPC's reconnect delay
	defer cancel()
	c, err := s.dial(ctx, member)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.(etcdConn).Status(ctx, s.members[member].Endpoint)
}

func (s etcdService) term(ctx context.Context) (term int64, err error) {
	member := slices.IndexFunc(s.members, (*harness.Member).Running)
	if member < 0 {
		return 0, fmt.Errorf("etcd has exited; see %s", s.members[0].Log)
	}
	err = harness.Retry(ctx, func(ctx context.Context) error {
		status, err := s.status(ctx, member)
		if err == nil {
			term = int64(status.RaftTerm)
		}
		return err
	})
	return term, err
}

// refusals returns 0, because etcd has no such count.
func (s etcdService) refusals(context.Context, int) (int, error) { return 0, nil }

func (s etcdService) dial(ctx context.Context, members ...int) (conn, error) {
	var endpoints []string
	for _, i := range members {
		endpoints = append(endpoints, s.members[i].Endpoint)
	}
	return dialEtcd(ctx, endpoints, nil)
}

func dialEtcd(ctx context.Context, endpoints []string, _ *tls.Config) (conn, error) {
	c, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
	if err != nil {
		return nil, err
	}
	// Connect now, as lkactor's Dial does.
	if _, err := c.Get(ctx, "ready"); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return etcdConn{c}, nil
}

func (s etcdService) kill(member int) { s.members[member].Kill() }

func (s etcdService) processes() []*harness.Member { return s.members }

func (s etcdService) Close() {
	for _, m := range s.members {
		m.Kill()
		_ = os.RemoveAll(m.Data)
	}
}

type etcdConn struct{ *clientv3.Client }

func (c etcdConn) open(ctx context.Context) (session, error) {
	ttl := concurrency.WithTTL(int(harness.DefaultTTL.Seconds()))
	s, err := concurrency.NewSession(c.Client, ttl, concurrency.WithContext(ctx))
	return &etcdSession{Session: s}, err
}

type etcdSession struct {
	*concurrency.Session
	mutex *concurrency.Mutex
}

func (s *etcdSession) acquire(ctx context.Context, lock string) error {
	s.mutex = concurrency.NewMutex(s.Session, lock)
	return s.mutex.Lock(ctx)
}

func (s *etcdSession) acquireRetrying(ctx context.Context, lock string) error {
	tick := time.Tick(etcdRetry)
	for {
		attempt, cancel := context.WithTimeout(ctx, etcdRetry)
		err := s.acquire(attempt, lock)
		cancel()
		if err == nil || ctx.Err() != nil {
			return err
		}
		<-tick
	}
}

func (s *etcdSession) hold(renewed func(time.Time)) {
	// This sends no further keepalives: the client copies the responses to those of the session.
	responses, _ := s.Client().KeepAlive(s.Ctx(), s.Lease()) // an error closes the channel
	for resp := range responses {
		renewed(time.Now().Add(time.Duration(resp.TTL) * time.Second))
	}
}

func (s *etcdSession) release(ctx context.Context) error { return s.mutex.Unlock(ctx) }

func (s *etcdSession) ended() bool {
	select {
	case <-s.Done():
		return true
	default:
		return false
	}
}
