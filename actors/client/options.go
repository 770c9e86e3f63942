package client

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/lockactor/record"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A SessionOption configures [Client.NewSession].
type SessionOption func(*sessionOptions)

type sessionOptions struct {
	req    pb.OpenSessionRequest
	jobLog *slog.Logger
}

// SessionTTL sets how long the session and its leases outlive the last keepalive, from 100 ms to
// 24 h. Zero selects the default of 15 s.
func SessionTTL(ttl time.Duration) SessionOption {
	return func(o *sessionOptions) { o.req.Ttl = durationpb.New(ttl) }
}

// Metadata sets labels that appear in lists and events: at most 32 entries and 4,096 bytes.
func Metadata(metadata map[string]string) SessionOption {
	return func(o *sessionOptions) { o.req.Metadata = maps.Clone(metadata) }
}

// jobLogger sends the warnings that no error reports to log, instead of the client's logger. One
// example is a session that is a deadlock victim many times in a row.
func jobLogger(log *slog.Logger) SessionOption {
	return func(o *sessionOptions) { o.jobLog = log }
}

// An Option says how to acquire a lock. An option with a zero number or duration has no effect.
type Option func(*acquireOptions)

type acquireOptions struct {
	req        pb.AcquireRequest
	onQueued   func(string, *AcquireResponse)
	onLongWait func(string, time.Duration, *AcquireResponse)
	// On the wire, a zero version or value means that the option is not given.
	hasLatest, hasOnce bool
	recordsOnce        bool // the caller records the value after the work
}

// check returns an error if the options are invalid or contradict each other.
func (o *acquireOptions) check() error {
	shared := o.req.Mode == pb.Mode_MODE_SHARED
	switch {
	case shared && o.req.MinHold.AsDuration() != 0:
		return errors.New("option MinHold requires an exclusive lock, but this claim is shared")
	case shared && (o.hasLatest || o.hasOnce):
		return errors.New("options Latest and Once require an exclusive lock, but this claim is shared")
	case o.hasLatest && o.req.Latest <= 0:
		return fmt.Errorf("the version of Latest must be positive, such as a build number, got %d", o.req.Latest)
	case o.hasLatest && o.mayRefuse():
		return errRefusesNewest
	case !o.hasOnce:
		return nil
	}
	if err := record.CheckValue(o.req.Once); err != nil {
		return fmt.Errorf("the value of Once %w", err)
	}
	return nil
}

// mayRefuse reports whether the service may answer the request with LOCKED.
func (o *acquireOptions) mayRefuse() bool { return o.req.NoWait || o.req.MaxQueue > 0 }

func recordsOnce(o *acquireOptions) { o.recordsOnce = true }

var (
	errNeedsWork = errors.New("option Once must know when the work ends, so it applies only to WithLock, " +
		"WithLocks and the Locks of a job.Task")
	errRefusesNewest = errors.New("option Latest cannot be combined with NoWait or MaxQueue, " +
		"which would refuse the newest job")
)

// Shared requests a lease that can coexist with other shared leases. The default is exclusive.
func Shared() Option {
	return func(o *acquireOptions) { o.req.Mode = pb.Mode_MODE_SHARED }
}

// Limit uses the lock as a semaphore: the lease is shared and is granted once the lock has fewer
// than n holders. See [Lease.Slot] and [Lease.Scope].
func Limit(n uint32) Option {
	return func(o *acquireOptions) {
		if n > 0 {
			o.req.Mode = pb.Mode_MODE_SHARED
			o.req.Limit = n
		}
	}
}

// NoWait makes Acquire return [ErrLocked] instead of waiting.
func NoWait() Option {
	return func(o *acquireOptions) { o.req.NoWait = true }
}

// MaxQueue makes Acquire return [ErrLocked] instead of waiting at a position above n.
func MaxQueue(n uint32) Option {
	return func(o *acquireOptions) { o.req.MaxQueue = n }
}

// TTL sets a deadline for the lease, from 1 ms to 24 h after the grant, that only [Lease.Renew]
// extends. By default a lease lasts as long as its session.
func TTL(ttl time.Duration) Option {
	return func(o *acquireOptions) { o.req.Ttl = durationpb.New(ttl) }
}

// MinHold keeps an exclusive lock unavailable for d after the grant, at most 24 h, even if the
// lease ends sooner. It limits how often a job starts. To run a job once per period, use [Once].
func MinHold(d time.Duration) Option {
	return func(o *acquireOptions) { o.req.MinHold = durationpb.New(d) }
}

// Latest states the version of the work, a positive number such as a build number, so that older
// work never follows newer work. The acquire fails with [ErrReplaced] if a higher version has been
// granted the lock, or is waiting for it now or later. A higher version takes the queue position of
// those that it replaces. They do not come back if it fails.
//
// Equal versions queue as usual, so a job can be run again. A holder is never interrupted, and a
// waiter without Latest neither replaces a job nor is replaced. The lock remembers the last version
// that it has granted; "lkactor latest" shows and resets it.
//
// Latest requires an exclusive lock, and no lock of the job may have [NoWait] or [MaxQueue]. Jobs
// replace each other only once they reach this lock, so its name should sort before their others.
func Latest(version int64) Option {
	return func(o *acquireOptions) {
		o.hasLatest = true
		o.req.Latest = version
	}
}

// Once skips the work, and returns nil, if a job has already succeeded under this lock with the
// same value, such as a date. The value must be 1 to 64 bytes of UTF-8 without control characters.
// The work succeeds if it returns nil and no lease is known to be lost. If its context has been
// canceled by then, it may be incomplete, so the result is [ErrNotRecorded].
//
// If it is retried until it succeeds, the work runs at least once. It runs again only if its
// success was not recorded (see [ErrNotRecorded]) or the record is gone. A lock keeps its last
// 1,000 values in the built-in store, and "lkactor once" lists and removes them.
//
// Once is for [Client.WithLock], [Client.WithLocks] and the Locks of a job.Task. It belongs on one
// exclusive lock of the job, which the work cannot release early. Anything else is
// [ErrInvalidArgument].
func Once(value string) Option {
	return func(o *acquireOptions) {
		o.hasOnce = true
		o.req.Once = value
	}
}

// OnQueued calls fn when the request joins a queue, and again whenever a poll finds it at a new
// position. The response has the position and the holders. fn runs on the goroutine that called
// Acquire and must not block.
func OnQueued(fn func(lock string, resp *AcquireResponse)) Option {
	return func(o *acquireOptions) { o.onQueued = fn }
}

// onLongWait implements unsupported.OnLongWait.
func onLongWait(fn func(lock string, waited time.Duration, resp *AcquireResponse)) Option {
	return func(o *acquireOptions) { o.onLongWait = fn }
}
