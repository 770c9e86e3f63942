package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/leasekeeper/lkactor/actors/internal/resolve"
	"github.com/leasekeeper/lkactor/actors/internal/timing"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

// statusGrace is how long ClusterStatus waits for the other endpoints once one has responded. It
// outlasts an election.
const statusGrace = 3 * time.Second

// ClusterStatus returns one member's view of the cluster, preferring a member that knows a leader.
// Unlike [Dialer.Dial], it succeeds without a quorum. It retries until a member responds or ctx is
// done. It returns an error if the endpoints that respond belong to different clusters. unresolved
// has an error for each endpoint that the DNS kept from responding.
func ClusterStatus(ctx context.Context, cfg Config) (view *pb.ClusterStatus, unresolved []error, err error) {
	if err := cfg.validate(); err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrInvalidArgument, err)
	}
	return clusterStatus(ctx, cfg, new(resolve.Dialer))
}

func clusterStatus(
	ctx context.Context, cfg Config, resolver *resolve.Dialer,
) (view *pb.ClusterStatus, unresolved []error, err error) {
	s := &survey{
		cfg:      cfg,
		resolver: resolver,
		views:    make(map[endpoint]*pb.ClusterStatus),
		failures: make(map[endpoint]error),
	}
	s.run(ctx)
	for _, address := range cfg.Endpoints {
		if err := s.lookupError(address); err != nil {
			unresolved = append(unresolved, fmt.Errorf("%s: %w", address, err))
		}
	}
	view, err = s.result(ctx)
	return view, unresolved, err
}

// A survey asks all endpoints for their view of the cluster.
type survey struct {
	cfg      Config
	resolver *resolve.Dialer
	stop     context.CancelFunc
	grace    sync.Once // starts statusGrace

	mu        sync.Mutex
	views     map[endpoint]*pb.ClusterStatus // the latest of each endpoint
	failures  map[endpoint]error             // the latest of each endpoint, or nil if it has responded
	best      *pb.ClusterStatus
	rejection error // by a member, or by most endpoints
}

func (s *survey) run(ctx context.Context) {
	ctx, s.stop = context.WithCancel(ctx)
	defer s.stop()
	var askers sync.WaitGroup
	for _, address := range s.cfg.Endpoints {
		askers.Go(func() { s.keepAsking(ctx, endpoint{address, 0}) })
		askers.Go(func() {
			if s.cfg.proxy(address) == nil {
				s.resolver.Await(ctx, address)
			}
			for _, e := range listEndpoints([]string{address}, 0, s.resolver)[1:] {
				askers.Go(func() { s.keepAsking(ctx, e) })
			}
			// A single endpoint is asked twice, because it may be a load balancer with a frozen member.
			if len(s.endpoints()) == 1 {
				s.keepAsking(ctx, endpoint{address, 0})
			}
		})
	}
	askers.Wait()
}

func (s *survey) endpoints() []endpoint { return listEndpoints(s.cfg.Endpoints, 0, s.resolver) }

// keepAsking asks an endpoint until it names a leader or ctx is done.
func (s *survey) keepAsking(ctx context.Context, e endpoint) {
	for n := 1; ; n++ {
		// Behind a load balancer, each new conn may reach another member.
		c := newConn(ctx, s.cfg, e, s.resolver)
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		resp, err := invoke[pb.GetClusterStatusResponse](
			attempt, c, pbconnect.AdminServiceGetClusterStatusProcedure, &pb.GetClusterStatusRequest{})
		if err == nil || attempt.Err() == nil {
			s.record(e, resp.GetCluster(), err)
		}
		cancel()
		c.close()
		if resp.GetCluster().GetLeader() != "" || !timing.Sleep(ctx, backoff(n)) {
			return
		}
	}
}

// record stores an endpoint's response, and stops the survey if its result cannot improve.
func (s *survey) record(e endpoint, view *pb.ClusterStatus, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fromMember := connect.IsWireError(err)
	err = rpcError(err)
	s.failures[e] = err
	switch {
	case err == nil:
		s.views[e] = view
		if s.best.GetLeader() == "" {
			s.best = view
		}
	case isClientRejected(err):
		if mostReject(s.endpoints(), s.failures) {
			s.rejection = err
		}
	case fromMember:
		s.rejection = err
	}

	if s.best == nil && s.rejection == nil {
		return
	}
	s.grace.Do(func() { time.AfterFunc(statusGrace, s.stop) })
	for _, other := range s.endpoints() {
		if _, heard := s.failures[other]; !heard {
			return
		}
	}
	onlyRejections := s.best == nil && isClientRejected(s.rejection)
	if s.best.GetLeader() != "" || onlyRejections || len(s.endpoints()) == 1 {
		s.stop()
	}
}

// result returns the outcome of a survey that has ended.
func (s *survey) result(ctx context.Context) (*pb.ClusterStatus, error) {
	if s.best == nil && s.rejection != nil {
		return nil, s.rejection
	}
	if s.best == nil {
		return nil, s.canceledError(ctx)
	}

	distinct := make(map[string]bool)
	var found []string
	for _, e := range s.endpoints() {
		if id := s.views[e].GetClusterId(); id != "" {
			distinct[id] = true
			found = append(found, e.address+" is in "+id)
		}
	}
	if len(distinct) > 1 {
		return nil, fmt.Errorf("the addresses belong to different clusters, which can grant the same lock twice (%s); "+
			"correct the addresses, or stop the servers that should not be running", strings.Join(found, ", "))
	}
	return s.best, nil
}

// canceledError returns the error of a survey that had no result when ctx was done.
func (s *survey) canceledError(ctx context.Context) error {
	failures := make(map[string]error)
	rejected := false
	for e, err := range s.failures {
		noteFailure(failures, e.address, err)
		rejected = rejected || ReasonOf(err) == pb.Reason_REASON_UNAUTHENTICATED
	}
	err := fmt.Errorf("%w (%s)", timing.ContextError(ctx), describeEndpoints(s.cfg, failures, s.resolver))
	if rejected {
		return wrapAsRejection(err)
	}
	return err
}

// lookupError returns an error if an endpoint has not responded because of the DNS.
func (s *survey) lookupError(address string) error {
	err, heard := s.failures[endpoint{address, 0}]
	if !heard {
		return s.resolver.Problem(address)
	}
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		return err
	}
	return nil
}
