//go:build linux

// Peers compares lkactor with etcd, and its graphs with river. It is a separate module because it
// depends on those.
//
// Both services run as server processes with their default settings and their data in TMPDIR, which
// must be on a real disk. Each is reached over loopback through its own Go client. They alternate
// in every round, so that changes in the machine's speed affect both.
//
// Usage:
//
//	go run -C bench/peers . [flags] throughput|failover|idle|wrapper|river
//	go run -C bench/peers . [flags] fleet [SCENARIO...]
//
// The scenarios are herd, slow-failover, failover, tls-failover and overload.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/leasekeeper/lkactor/bench/internal/harness"
	"github.com/leasekeeper/lkactor/bench/internal/report"
)

var (
	rounds    = flag.Uint("rounds", 0, "number of rounds (default 5 for throughput, wrapper and river, 15 for failover, 3 for fleet)")
	duration  = flag.Duration("duration", 1500*time.Millisecond, "length of one throughput measurement")
	pattern   = flag.String("row", "", "measure only the throughput or idle rows that match this `regexp`")
	only      = flag.String("service", "", "run the fleet only on this `service`: lkactor or etcd")
	fleetJobs = flag.Uint("jobs", 0, "number of holders in the fleet (default: depends on the scenario)")
	verbose   = flag.Bool("v", false, "print the state of the fleet every second")
)

// selected is the compiled pattern.
var selected *regexp.Regexp

// A service is a cluster of lkactor or etcd.
type service interface {
	// start starts the members that are down, waits until all are healthy and returns the leader.
	start(ctx context.Context) (leader int, err error)
	// term returns the latest Raft term.
	term(ctx context.Context) (int64, error)
	// refusals returns how many sessions a member has refused because it was overloaded.
	refusals(ctx context.Context, member int) (int, error)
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
	// hold returns when the lock is lost. Until then, it reports each new deadline of the lease.
	hold(renewed func(deadline time.Time))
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
	if encoded := os.Getenv(planVariable); encoded != "" {
		log.Fatal("worker: ", work(encoded))
	}
	harness.Main(func(ctx context.Context, binary string) (*report.Result, error) {
		benchmarks := map[string]func(context.Context, pair[string]) (*report.Result, error){
			"throughput": throughput,
			"failover":   failover,
			"idle":       idle,
			"wrapper":    wrapper,
			"fleet":      fleet,
			"river":      compareWithRiver,
		}
		measure := benchmarks[flag.Arg(0)]
		extraArgs := flag.NArg() > 1 && flag.Arg(0) != "fleet"
		if measure == nil || extraArgs {
			return nil, errors.New("usage: peers [flags] throughput|failover|idle|wrapper|river|fleet [SCENARIO...]")
		}
		var err error
		selected, err = regexp.Compile(*pattern)
		if err != nil {
			return nil, fmt.Errorf("-row: %w", err)
		}
		if *pattern != "" && flag.Lookup("save").Value.String() == "true" {
			return nil, errors.New("-save would drop the rows that -row leaves out; omit one of them")
		}
		if *only != "" && !slices.Contains(names[:], *only) {
			return nil, errors.New("-service must be lkactor or etcd")
		}
		binaries := pair[string]{binary, filepath.Join(os.TempDir(), "etcd")}
		if *only != names[lkactor] && flag.Arg(0) != "river" {
			if err := harness.Build(".", "-o", binaries[etcd], "go.etcd.io/etcd/server/v3"); err != nil {
				return nil, err
			}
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

// clientTLS returns a configuration that trusts the certificates in dir.
func clientTLS(dir string) (*tls.Config, error) {
	ca, err := os.ReadFile(filepath.Join(dir, "admin", "ca.pem"))
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return &tls.Config{RootCAs: roots}, nil
}
