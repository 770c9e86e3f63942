//go:build linux

// Peers compares lkactor with etcd. It is a separate module because it depends on etcd.
//
// Both services run as server processes with their default settings and their data in TMPDIR,
// which must be on a real disk. Each is reached over loopback through its own Go client. They take
// turns in every round, so that changes in the machine's speed affect both.
//
// Usage:
//
//	go run -C bench/peers . [flags] throughput|failover|idle
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/bench/internal/harness"
	"github.com/leasekeeper/lkactor/bench/internal/report"
)

var (
	rounds   = flag.Uint("rounds", 0, "number of rounds (default 5 for throughput, 15 for failover)")
	duration = flag.Duration("duration", 1500*time.Millisecond, "length of one throughput measurement")
	pattern  = flag.String("row", "", "measure only the throughput or idle rows that match this `regexp`")
)

// selected is the compiled pattern.
var selected *regexp.Regexp

// A service is a cluster of lkactor or etcd.
type service interface {
	// start starts the members that are down, waits until all are healthy and returns the leader.
	start(ctx context.Context) (leader int, err error)
	// term returns a number that changes with every election.
	term(ctx context.Context) (int64, error)
	// dial connects to the given members.
	dial(ctx context.Context, members ...int) (conn, error)
	kill(member int)
	processes() []*harness.Member
	Close()
}

// A conn is one instance of a service's Go client.
type conn interface {
	// open starts a session with lkactor's default TTL.
	open(ctx context.Context) (session, error)
	Close() error
}

// A session holds one lock at a time.
type session interface {
	acquire(ctx context.Context, lock string) error
	// acquireRetrying is like acquire, but survives the loss of the leader.
	acquireRetrying(ctx context.Context, lock string) error
	release(ctx context.Context) error
	// ended reports whether the client knows that the session has ended.
	ended() bool
	Close() error
}

// A pair holds one value for each service.
type pair[T any] [2]T

// The indexes of a pair.
const (
	lkactor = iota
	etcd
)

var names = pair[string]{"lkactor", "etcd"}

// turns returns the order of the services in a round.
func turns(round int) []int { return []int{round % 2, 1 - round%2} }

func main() {
	harness.Main(func(ctx context.Context, binary string) (*report.Result, error) {
		benchmarks := map[string]func(context.Context, pair[string]) (*report.Result, error){
			"throughput": throughput,
			"failover":   failover,
			"idle":       idle,
		}
		measure := benchmarks[strings.Join(flag.Args(), " ")]
		if measure == nil {
			return nil, errors.New("usage: peers [flags] throughput|failover|idle")
		}
		var err error
		selected, err = regexp.Compile(*pattern)
		if err != nil {
			return nil, fmt.Errorf("-row: %w", err)
		}
		binaries := pair[string]{binary, filepath.Join(os.TempDir(), "etcd")}
		if err := harness.Build(".", "-o", binaries[etcd], "go.etcd.io/etcd/server/v3"); err != nil {
			return nil, err
		}
		return measure(ctx, binaries)
	})
}

// newServices prepares a cluster of each service. The caller must close them.
func newServices(binaries pair[string], size int) (pair[service], error) {
	ours, ourErr := harness.NewCluster(binaries[lkactor], size)
	theirs, theirErr := newEtcd(binaries[etcd], size)
	return pair[service]{lkactorService{ours}, theirs}, errors.Join(ourErr, theirErr)
}
