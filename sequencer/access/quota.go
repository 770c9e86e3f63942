package access

import (
	"cmp"
	"fmt"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// maxStoredBytes keeps the snapshot record of a lock well below protobuf's limit of 2 GiB.
const maxStoredBytes = 1 << 30

// A Quota limits the resources of one user. The leader checks it before logging, so a request over
// a limit fails with REASON_LIMIT_EXCEEDED and has no effect. Only InFlight can reject a keepalive,
// cancel, renew, release, close or the retry of an acquire.
//
// The auth file, errors and metrics spell the names in snake case, such as leases_per_session.
type Quota struct {
	// Sessions limits the open sessions, and therefore also the parked Acquire calls.
	Sessions int
	// Leases limits the sum of leases, queued requests and minimum holds. A queued request counts
	// once for each lock that it names. The session remembers those locks to recognize a retry, so
	// they count until it ends or acquires again, even if the request has given up or was released.
	Leases int
	// LeasesPerSession limits the leases of one session, and thus the size of a keepalive response.
	LeasesPerSession int
	// Watches limits the Watch streams, gRPC reflection streams and parked ListEvents calls.
	Watches int
	// StoredBytes limits the store, and is at most 1 GiB. The size of a value includes its key, its
	// lock's name and 256 bytes of overhead. All values of a lock are charged to the user who last
	// wrote to it. A lock's existing records of once and latest may grow beyond the limit.
	StoredBytes int
	// InFlight limits the requests in progress, not counting parked ones. Their total size is
	// limited to InFlight times 4 KiB. Both limits apply separately to reads, to the requests that
	// renew or end something, to retried acquires together with the keepalives of sessions without
	// leases, and to all other requests.
	InFlight int
	// MaxTTL limits the TTL of a session and the minimum hold of a lease, and so the time for which
	// a dead job can block a lock.
	MaxTTL time.Duration
}

// UserQuota returns the defaults for one of many users, such as those in an auth file.
func UserQuota() Quota {
	return Quota{
		Sessions:         2000,
		Leases:           10_000,
		LeasesPerSession: 2000,
		Watches:          64,
		StoredBytes:      16 << 20,
		InFlight:         2048,
		MaxTTL:           24 * time.Hour,
	}
}

// EngineQuota returns the defaults of an engine, which suit a single user.
func EngineQuota() Quota {
	return Quota{
		Sessions:         1 << 20,
		Leases:           1 << 20,
		LeasesPerSession: 10_000,
		Watches:          4096,
		StoredBytes:      256 << 20,
		InFlight:         1 << 16,
		MaxTTL:           24 * time.Hour,
	}
}

// WithDefaults returns q with its zero fields replaced by those of defaults.
func WithDefaults(q, defaults Quota) Quota {
	return Quota{
		Sessions:         cmp.Or(q.Sessions, defaults.Sessions),
		Leases:           cmp.Or(q.Leases, defaults.Leases),
		LeasesPerSession: cmp.Or(q.LeasesPerSession, defaults.LeasesPerSession),
		Watches:          cmp.Or(q.Watches, defaults.Watches),
		StoredBytes:      cmp.Or(q.StoredBytes, defaults.StoredBytes),
		InFlight:         cmp.Or(q.InFlight, defaults.InFlight),
		MaxTTL:           cmp.Or(q.MaxTTL, defaults.MaxTTL),
	}
}

// ValidateQuota returns an error unless every limit is positive and in range.
func ValidateQuota(q Quota) error {
	const maxCount = 1 << 28 // sums of counts must not overflow
	check := func(name string, value, maximum int) error {
		if value < 1 || value > maximum {
			return fmt.Errorf("quota %s must be between 1 and %d, got %d", name, maximum, value)
		}
		return nil
	}
	if q.MaxTTL <= 0 {
		return fmt.Errorf("quota max_ttl must be positive, got %v", q.MaxTTL)
	}
	return cmp.Or(
		check("sessions", q.Sessions, maxCount),
		check("leases", q.Leases, maxCount),
		check("leases_per_session", q.LeasesPerSession, maxCount),
		check("watches", q.Watches, maxCount),
		check("stored_bytes", q.StoredBytes, maxStoredBytes),
		check("in_flight", q.InFlight, maxCount),
	)
}

// LimitError returns the error for a request that would exceed the named limit.
func LimitError(name string, value any) *pb.Error {
	err := pb.Errorf(pb.Reason_REASON_LIMIT_EXCEEDED, "the request exceeds the %s limit of %v", name, value)
	err.Field = name
	return err
}

// QuotaFullError returns the error for a request that would fit into the named quota, if the user's
// other sessions did not fill it.
func QuotaFullError(name string, value int) *pb.Error {
	err := pb.Errorf(pb.Reason_REASON_LIMIT_EXCEEDED, "the user's other jobs fill the %[1]s quota of %[2]d; "+
		"run 'lkactor why' to see which lock they are waiting for, or %[3]s", name, value, howToRaise(name))
	err.Field = name
	err.QuotaFull = true
	return err
}

// StoreFullError returns the error for a request that would exceed a quota of stored bytes.
func StoreFullError(value int) *pb.Error {
	err := LimitError("stored_bytes", value)
	err.Message += ", which also counts the records of once and latest; " +
		"run 'lkactor locks --stored' to find locks that will never be used again, " +
		"and clear them with 'lkactor once clear' and 'lkactor latest reset', or " + howToRaise(err.Field)
	return err
}

func howToRaise(quota string) string {
	return "raise quota." + quota + " in the server's auth file, or in Config.Quota of an embedded engine"
}

// OverloadError is like [LimitError] for a limit on concurrent work. It tells the client to retry.
func OverloadError(name string, value any) *pb.Error {
	err := LimitError(name, value)
	err.Transient = true
	return err
}
