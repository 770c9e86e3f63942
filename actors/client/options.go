package client

import (
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors/internal/skip"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A SessionOption configures [Client.NewSession].
type SessionOption func(*sessionOptions)

type sessionOptions struct {
	req      pb.OpenSessionRequest
	reserved map[string]string // metadata that the client itself adds
	jobLog   *slog.Logger
}

// SessionTTL sets how long the session and its leases outlive the last keepalive, from 100 ms to
// 24 h. Zero selects the default of 15 s.
func SessionTTL(ttl time.Duration) SessionOption {
	return func(o *sessionOptions) { o.req.Ttl = durationpb.New(ttl) }
}

// Metadata sets labels that appear in lists and events: at most 32 entries and 4,096 bytes. Keys
// must not start with "lkactor.". [Latest] uses up to two of the entries.
func Metadata(metadata map[string]string) SessionOption {
	return func(o *sessionOptions) { o.req.Metadata = maps.Clone(metadata) }
}

// jobLogger sends the warnings that no error reports to log, instead of the client's logger. One
// example is a session that is a deadlock victim many times in a row.
func jobLogger(log *slog.Logger) SessionOption {
	return func(o *sessionOptions) { o.jobLog = log }
}

// addReserved adds the reserved metadata to the request, after checking that of the user.
func (o *sessionOptions) addReserved() error {
	for key := range o.req.Metadata {
		if strings.HasPrefix(key, skip.ReservedPrefix) {
			return fmt.Errorf("%w: metadata key %q: the prefix %q is reserved", ErrInvalidArgument, key, skip.ReservedPrefix)
		}
	}
	if len(o.reserved) > 0 {
		maps.Copy(o.reserved, o.req.Metadata)
		o.req.Metadata = o.reserved
	}
	return nil
}

// An Option says how to acquire a lock. An option with a zero number or duration has no effect.
type Option func(*acquireOptions)

type acquireOptions struct {
	req        pb.AcquireRequest
	onQueued   func(string, *AcquireResponse)
	onLongWait func(string, time.Duration, *AcquireResponse)
	latest     bool
	hasOnce    bool
	once       string
}

// skips reports whether o has Latest or Once, which only a plan can apply.
func (o *acquireOptions) skips() bool { return o.latest || o.hasOnce }

func withoutSkipOptions(o *acquireOptions) {
	o.latest = false
	o.hasOnce = false
}

var errNeedsWork = fmt.Errorf("%w: Latest and Once must know when the work starts and ends, so they apply only to "+
	"WithLock, WithLocks and the Locks of a job.Task", ErrInvalidArgument)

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

// Latest lets the newest job win. A job that is granted its lock while a newer job with Latest is
// waiting for it queues again. Once a newer job has started its work, the older ones return
// [ErrReplaced] without running. A running job is never interrupted, and a waiter without Latest
// neither replaces a job nor is replaced.
//
// The newest job is the last one to open its session. Jobs that start at the same time do that in
// any order, even if one actor has spawned them in turn. Of several pending jobs, start only the
// newest.
//
// An older job may not learn that it is replaced until it is next granted the lock. Until then it
// is an ordinary waiter, whose context can end the wait.
//
// Latest is for [Client.WithLock], [Client.WithLocks] and the Locks of a job.Task. It belongs on
// the job's only exclusive lock, which the work cannot release early. No lock of the job may have
// [NoWait] or [MaxQueue]. Anything else is [ErrInvalidArgument].
//
// The job records its start in the built-in store, so the user needs the right to write there. See
// [ErrNotRecorded].
func Latest() Option {
	return func(o *acquireOptions) { o.latest = true }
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
// Once is allowed where [Latest] is, and also with [NoWait] and [MaxQueue].
func Once(value string) Option {
	return func(o *acquireOptions) {
		o.hasOnce = true
		o.once = value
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
