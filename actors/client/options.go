package client

import (
	"log/slog"
	"maps"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A SessionOption configures [Client.NewSession].
type SessionOption func(*sessionOptions)

type sessionOptions struct {
	req      pb.OpenSessionRequest
	abortLog *slog.Logger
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

// abortLogger sends the warning about a session that is a deadlock victim many times in a row to
// log, instead of the client's logger.
func abortLogger(log *slog.Logger) SessionOption {
	return func(o *sessionOptions) { o.abortLog = log }
}

// An Option configures [Session.Acquire]. An option with a zero argument has no effect.
type Option func(*acquireOptions)

type acquireOptions struct {
	req        pb.AcquireRequest
	onQueued   func(string, *AcquireResponse)
	onLongWait func(string, time.Duration, *AcquireResponse)
}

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
// lease ends sooner. With [NoWait], it makes a job run only once even if many machines schedule it.
func MinHold(d time.Duration) Option {
	return func(o *acquireOptions) { o.req.MinHold = durationpb.New(d) }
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
