//go:build linux

package main

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/bench/internal/harness"
)

const (
	apiKey = "the-api-key-of-the-benchmark-fleet"
	// The default quotas on sessions and leases are too low for a fleet that is a single user.
	authFile = `users:
  fleet:
    keys: ["sha256:%x"]
    roles: {"": admin}
    quota: {sessions: 100000, leases: 100000}
`
)

var (
	termInLog     = regexp.MustCompile(`became the leader.* term=(\d+)`)
	refusalMetric = regexp.MustCompile(`(?m)^lkactor_requests_rejected_total\{.*limit="load".*\} (\S+)`)
)

// An lkactorService runs a cluster of lkactor processes behind the interface service, so that the
// benchmarks can compare it with etcd.
type lkactorService struct{ *harness.Cluster }

func (s lkactorService) start(ctx context.Context) (int, error) { return s.Start(ctx) }
func (s lkactorService) kill(member int)                        { s.Members[member].Kill() }
func (s lkactorService) processes() []*harness.Member           { return s.Members }

// secure makes the members require TLS and an API key. The directory comes from
// harness.NewCertificates.
func (s lkactorService) secure(dir string) error {
	config, err := clientTLS(dir)
	if err != nil {
		return err
	}
	users := filepath.Join(dir, "auth.yaml")
	s.APIKey = apiKey
	s.SecurePeers(dir)
	for _, m := range s.Members {
		m.TLS = config
		m.Args = append(m.Args, "--auth-file", users,
			"--tls-cert", filepath.Join(dir, m.Name, "server.pem"),
			"--tls-key", filepath.Join(dir, m.Name, "server.key"))
	}
	return os.WriteFile(users, fmt.Appendf(nil, authFile, sha256.Sum256([]byte(apiKey))), 0o600)
}

// term reads the logs, because the API does not expose the term.
func (s lkactorService) term(context.Context) (latest int64, err error) {
	for _, m := range s.Members {
		text, err := os.ReadFile(m.Log)
		if err != nil {
			return 0, err
		}
		for _, match := range termInLog.FindAllSubmatch(text, -1) {
			term, _ := strconv.ParseInt(string(match[1]), 10, 64) // the pattern admits only digits
			latest = max(latest, term)
		}
	}
	if latest == 0 {
		return 0, fmt.Errorf("no member has logged an election; see %s", s.Members[0].Log)
	}
	return latest, nil
}

func (s lkactorService) refusals(ctx context.Context, member int) (int, error) {
	metrics, err := s.Metrics(ctx, s.Members[member])
	match := refusalMetric.FindSubmatch(metrics) // there is only one user
	if match == nil {
		return 0, err
	}
	n, err := strconv.ParseFloat(string(match[1]), 64)
	return int(n), err
}

func (s lkactorService) dial(ctx context.Context, members ...int) (conn, error) {
	var endpoints []string
	for _, i := range members {
		endpoints = append(endpoints, s.Members[i].Endpoint)
	}
	return dialLkactor(ctx, endpoints, s.Members[0].TLS)
}

func dialLkactor(ctx context.Context, endpoints []string, tlsConfig *tls.Config) (conn, error) {
	config := client.Config{Endpoints: endpoints, TLS: tlsConfig}
	if tlsConfig != nil {
		config.APIKey = apiKey
	}
	c, err := client.Dial(ctx, config)
	return lkactorConn{c}, err
}

type lkactorConn struct{ *client.Client }

func (c lkactorConn) open(ctx context.Context) (session, error) {
	s, err := c.NewSession(ctx, "bench")
	return &lkactorSession{Session: s}, err
}

type lkactorSession struct {
	*client.Session
	lease *client.Lease
}

func (s *lkactorSession) acquire(ctx context.Context, lock string) (err error) {
	s.lease, err = s.Acquire(ctx, lock)
	return err
}

func (s *lkactorSession) acquireRetrying(ctx context.Context, lock string) error {
	return s.acquire(ctx, lock) // the client retries by itself
}

// deadlinePollInterval is how late hold may notice a renewal, which the client does not announce.
const deadlinePollInterval = 500 * time.Millisecond

func (s *lkactorSession) hold(renewed func(time.Time)) {
	var last time.Time
	for s.lease.Context().Err() == nil {
		if deadline := s.lease.Deadline(); deadline.After(last) {
			last = deadline
			renewed(deadline)
		}
		harness.Sleep(s.lease.Context(), deadlinePollInterval)
	}
}

func (s *lkactorSession) release(ctx context.Context) error { return s.lease.Release(ctx) }
func (s *lkactorSession) ended() bool                       { return s.Err() != nil }
