package actors

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/metric/noop"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer"
)

// This file defines the engine's OpenTelemetry metrics. Most counters and histograms follow the
// engine's events (see recordEvent), and the gauges are read when they are collected (see observe).

// reportTimeout limits how long a collection waits for the sequencer. It is well below the usual
// timeout of a scrape, so that a member whose engine hangs still reports lkactor.ready as 0.
const reportTimeout = 2 * time.Second

var (
	secondsBuckets = []float64{.0001, .0003, .001, .003, .01, .03, .1, .3, 1, 3, 10, 30, 100, 300, 1000, 3600}
	countBuckets   = []float64{1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 4096, 16384}

	// Attribute sets are expensive to build, so they are shared.
	notWaited  = []metric.AddOption{metric.WithAttributes(attribute.Bool("waited", false))}
	waited     = []metric.AddOption{metric.WithAttributes(attribute.Bool("waited", true))}
	notGranted = []metric.RecordOption{metric.WithAttributes(attribute.Bool("granted", false))}
	granted    = []metric.RecordOption{metric.WithAttributes(attribute.Bool("granted", true))}
)

// metrics holds an engine's instruments. Only the leader records events, so a sum over all members
// counts each event once. No attribute contains the name of a lock or session.
type metrics struct {
	meter        metric.Meter
	registration metric.Registration

	grants    metric.Int64Counter
	refusals  metric.Int64Counter
	expiries  metric.Int64Counter
	deadlocks metric.Int64Counter
	victims   metric.Int64Counter
	rejected  metric.Int64Counter

	waitTime      metric.Float64Histogram
	holdTime      metric.Float64Histogram
	commitTime    metric.Float64Histogram
	queueLength   metric.Float64Histogram
	entryCommands metric.Float64Histogram

	byLimit sync.Map // of []metric.AddOption, by user and limit

	// Only the sequencer's goroutine uses these.
	byCause  map[lease.Cause][]metric.RecordOption
	aborting bool // the latest queued request or resize has already caused a victim
}

func newMetrics(meter metric.Meter) (*metrics, error) {
	if meter == nil {
		meter = noop.Meter{}
	}
	var errs []error
	counter := func(name, unit, description string) metric.Int64Counter {
		c, err := meter.Int64Counter(name, metric.WithUnit(unit), metric.WithDescription(description))
		errs = append(errs, err)
		return c
	}
	histogram := func(name, unit, description string) metric.Float64Histogram {
		buckets := countBuckets
		if unit == "s" {
			buckets = secondsBuckets
		}
		h, err := meter.Float64Histogram(name, metric.WithUnit(unit), metric.WithDescription(description),
			metric.WithExplicitBucketBoundaries(buckets...))
		errs = append(errs, err)
		return h
	}

	m := &metrics{
		meter:     meter,
		grants:    counter("lkactor.grants", "{lease}", "Leases granted, by whether the request had to wait."),
		refusals:  counter("lkactor.refusals", "{request}", "Acquires that found the lock unavailable and did not wait."),
		expiries:  counter("lkactor.expiries", "{lease}", "Leases that expired, alone or with their session."),
		deadlocks: counter("lkactor.deadlocks", "{deadlock}", "Acquires and resizes that caused a deadlock."),
		victims:   counter("lkactor.victims", "{session}", "Sessions aborted to break a deadlock."),
		rejected:  counter("lkactor.requests.rejected", "{request}", "Requests rejected, by user and limit."),
		waitTime: histogram("lkactor.wait.duration", "s",
			"The whole wait of a request, by whether it ended in a grant."),
		holdTime:      histogram("lkactor.hold.duration", "s", "Duration of leases, by the cause of their end."),
		commitTime:    histogram("lkactor.entry.duration", "s", "Time to commit and apply a log entry."),
		queueLength:   histogram("lkactor.queue.length", "{request}", "Length of a queue after a request joined it."),
		entryCommands: histogram("lkactor.entry.size", "{operation}", "Operations per log entry."),
		byCause:       make(map[lease.Cause][]metric.RecordOption),
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	// An alert on the increase of a counter misses the first event unless the series starts at 0.
	for _, c := range []metric.Int64Counter{m.refusals, m.expiries, m.deadlocks, m.victims, m.rejected} {
		c.Add(context.Background(), 0)
	}
	return m, nil
}

// observe registers the metrics that are read from the sequencer, the journal and the engine's
// client when they are collected.
func (m *metrics) observe(handle *sequencer.Handle, journal sequencer.Journal, c *client.Client) error {
	var errs []error
	counter := func(name, unit, description string) metric.Int64Observable {
		c, err := m.meter.Int64ObservableCounter(name, metric.WithUnit(unit), metric.WithDescription(description))
		errs = append(errs, err)
		return c
	}
	gauge := func(name, unit, description string) metric.Int64Observable {
		g, err := m.meter.Int64ObservableGauge(name, metric.WithUnit(unit), metric.WithDescription(description))
		errs = append(errs, err)
		return g
	}

	operations := counter("lkactor.operations", "{operation}", "Operations applied, including ticks.")
	visits := counter("lkactor.graph.visits", "{edge}", "Edges examined by deadlock searches.")
	sessions := gauge("lkactor.sessions", "{session}", "Open sessions in the cluster.")
	waiting := gauge("lkactor.waiting", "{request}", "Queued requests in the cluster.")
	backlog := gauge("lkactor.backlog", "{job}",
		"Jobs that an embedded engine's own clients are holding back. A server always reports 0.")
	paused := gauge("lkactor.paused_pools", "{pool}", "Pools in the cluster whose stored size is 0.")
	oldestWait, err := m.meter.Float64ObservableGauge("lkactor.oldest_wait", metric.WithUnit("s"),
		metric.WithDescription("The longest that a queued job has waited in all, or 0. Only the leader reports it."))
	errs = append(errs, err)
	refusingHold, err := m.meter.Float64ObservableGauge("lkactor.longest_refusing_hold", metric.WithUnit("s"),
		metric.WithDescription("The longest that a current lease had been held when it last refused an acquire, "+
			"or 0. Only the leader reports it."))
	errs = append(errs, err)
	dropped := counter("lkactor.history.dropped", "{operation}",
		"Operations that are missing from this member's history, because its disk was full, stalled or failing.")
	leader := gauge("lkactor.leader", "", "1 if this member is the leader, otherwise 0.")
	ready := gauge("lkactor.ready", "", "1 if this member can get requests served, otherwise 0.")
	voters := gauge("lkactor.voters", "{member}", "Voters in the cluster. Only the leader reports it.")
	reachable := gauge("lkactor.voters.reachable", "{member}",
		"Voters that the leader has heard from within twice the election timeout, including itself. "+
			"Only the leader reports it.")
	elections := counter("lkactor.elections", "{election}",
		"Elections that this member has won, including leadership transfers.")
	snapshots := counter("lkactor.snapshots.received", "{snapshot}",
		"Snapshots that this member has installed from a leader, because it was new or too far behind. "+
			"If this keeps rising, the member's disk or network cannot keep up.")
	cluster := gauge("lkactor.cluster.info", "", "Always 1, with the ID of the cluster that this member has joined.")
	used := gauge("lkactor.quota.used", "",
		"Usage of a quota, by user and limit. Only the leader reports it, once that user has called it.")
	quota := gauge("lkactor.quota.max", "", "Size of a quota, by user and limit. Only the leader reports it.")
	if err := errors.Join(errs...); err != nil {
		return err
	}

	observeMember := func(o metric.Observer, member sequencer.MemberJournal) {
		o.ObserveInt64(dropped, int64(member.DroppedHistory()))
		o.ObserveInt64(elections, int64(member.Elections()))
		o.ObserveInt64(snapshots, int64(member.ReceivedSnapshots()))
		if all, responding := member.Voters(); all > 0 {
			o.ObserveInt64(voters, int64(all))
			o.ObserveInt64(reachable, int64(responding))
		}
		if id := member.ClusterID(); id != "" {
			label := attribute.String("cluster_id", id)
			o.ObserveInt64(cluster, 1, metric.WithAttributes(label))
		}
	}
	collect := func(ctx context.Context, o metric.Observer) error {
		ctx, cancel := context.WithTimeout(ctx, reportTimeout)
		defer cancel()
		stats, err := handle.Report(ctx)
		if handle.Err() != nil {
			return nil // a stopped engine has nothing to report
		}
		o.ObserveInt64(backlog, int64(c.Backlog()))
		isReady := err == nil
		if member, ok := journal.(sequencer.MemberJournal); ok {
			isReady = isReady && member.Ready() == nil
			observeMember(o, member)
		}
		o.ObserveInt64(ready, oneIf(isReady))
		if err != nil {
			return nil // the sequencer hangs, and an error would discard the metrics that show it
		}

		o.ObserveInt64(operations, int64(stats.Applied))
		o.ObserveInt64(visits, int64(stats.Visits))
		o.ObserveInt64(sessions, int64(stats.Clients))
		o.ObserveInt64(waiting, int64(stats.Waiters))
		o.ObserveInt64(paused, int64(stats.PausedPools))
		o.ObserveInt64(leader, oneIf(stats.Leader))
		if stats.Leader {
			o.ObserveFloat64(oldestWait, stats.OldestWait.Seconds())
			o.ObserveFloat64(refusingHold, stats.LongestRefusingHold.Seconds())
		}
		for _, u := range stats.Usage {
			o.ObserveInt64(used, int64(u.Used), limitAttributes(u.User, u.Limit))
			o.ObserveInt64(quota, int64(u.Max), limitAttributes(u.User, u.Limit))
		}
		return nil
	}
	m.registration, err = m.meter.RegisterCallback(collect,
		operations, visits, sessions, waiting, oldestWait, dropped, leader, cluster, used, quota,
		ready, voters, reachable, elections, snapshots, refusingHold, paused, backlog)
	return err
}

func oneIf(condition bool) int64 {
	if condition {
		return 1
	}
	return 0
}

func (m *metrics) close() {
	if m.registration != nil {
		_ = m.registration.Unregister() // a callback that stays registered reports nothing
	}
}

func (m *metrics) recordEvent(e *lease.Event) {
	ctx := context.Background()
	switch e.Type {
	case lease.EventQueued:
		m.aborting = false
		// A request that never waits, or takes the place of another, does not lengthen the queue.
		replaces := e.Detail != nil && e.Detail.Predecessor != nil
		// A set counts only in its first queue. It can join a later one ahead of younger requests, and
		// its position is then not that queue's length (N15).
		hasWaited := e.Since < e.At
		if e.Cause == 0 && !replaces && !hasWaited {
			m.queueLength.Record(ctx, float64(e.Position))
		}
	case lease.EventGranted:
		// FromQueue alone is not enough. A set waits in one queue at a time, so it may have waited
		// without having been in this lock's queue (N15).
		if !e.FromQueue && e.Waited == 0 {
			m.grants.Add(ctx, 1, notWaited...)
			return
		}
		m.grants.Add(ctx, 1, waited...)
		// A set has one wait for all its locks, so only its last grant records it.
		if !e.Partial {
			m.waitTime.Record(ctx, time.Duration(e.Waited).Seconds(), granted...)
		}
	case lease.EventWithdrawn:
		// Each wait is recorded once, when it is over. It is not over if a request with a higher
		// version (the option Latest) replaces this one and inherits its wait (N13), or if a set
		// only moves to another queue.
		goesOn := e.Cause == lease.CauseReplaced || e.Cause == lease.CauseMoved
		skippedAtOnce := e.Cause == lease.CauseDone && e.Waited == 0
		if !goesOn && !skippedAtOnce {
			m.waitTime.Record(ctx, time.Duration(e.Waited).Seconds(), notGranted...)
		}
	case lease.EventLeaseEnded:
		if m.byCause[e.Cause] == nil {
			m.byCause[e.Cause] = []metric.RecordOption{metric.WithAttributes(attribute.Stringer("cause", e.Cause))}
		}
		held := time.Duration(e.At.Sub(e.Since))
		m.holdTime.Record(ctx, held.Seconds(), m.byCause[e.Cause]...)
		if e.IsExpiry() {
			m.expiries.Add(ctx, 1)
		}
	case lease.EventSizeSet, lease.EventSizeRemoved:
		m.aborting = false
	case lease.EventDeadlock:
		// Each victim has its own event, but all victims of one acquire or resize count as one
		// deadlock. No request is queued between those events, and every further deadlock begins
		// with a queued request or a resize, which clears aborting. That is also true when a set
		// moves to another queue (N15).
		if !m.aborting {
			m.aborting = true
			m.deadlocks.Add(ctx, 1)
		}
		m.victims.Add(ctx, 1)
	}
}

func (m *metrics) recordRefusal() { m.refusals.Add(context.Background(), 1) }

func (m *metrics) recordCommit(commands int, latency time.Duration) {
	m.entryCommands.Record(context.Background(), float64(commands))
	m.commitTime.Record(context.Background(), latency.Seconds())
}

func (m *metrics) recordRejected(user, limit string) {
	key := [2]string{user, limit}
	options, ok := m.byLimit.Load(key)
	if !ok {
		options, _ = m.byLimit.LoadOrStore(key, []metric.AddOption{limitAttributes(user, limit)})
	}
	m.rejected.Add(context.Background(), 1, options.([]metric.AddOption)...)
}

func limitAttributes(user, limit string) metric.MeasurementOption {
	return metric.WithAttributes(attribute.String("user", user), attribute.String("limit", limit))
}
