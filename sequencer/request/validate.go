package request

import (
	"cmp"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/lockactor/record"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file checks the arguments of each kind of request. Every member repeats the checks when it
// applies a logged command, so they must give the same result everywhere.

// These bounds are part of the rules, so changing one needs a new cluster version.
const (
	DefaultSessionTTL = 15 * time.Second
	MinSessionTTL     = 100 * time.Millisecond
	minLeaseTTL       = time.Millisecond
	MaxTTL            = 24 * time.Hour // of a session, a lease or a minimum hold

	MaxClaims          = 10_000 // the locks of one acquire (N15)
	MaxNameBytes       = 1 << 10
	MaxValueBytes      = 64 << 10
	maxMetadataEntries = 32
	MaxMetadataBytes   = 4 << 10
)

// Invalid returns a REASON_INVALID_ARGUMENT error whose message starts with the name of the field.
func Invalid(field, format string, args ...any) *pb.Error {
	message := field + " " + fmt.Sprintf(format, args...)
	return &pb.Error{Reason: pb.Reason_REASON_INVALID_ARGUMENT, Field: field, Message: message}
}

type (
	withLock      interface{ GetLock() string }
	withSessionID interface{ GetSessionId() string }
)

// Each validate function lists its checks in cmp.Or, which returns the first error. The order is
// visible to clients, because a response names only one invalid field.

func validateOpenSession(r *pb.OpenSessionRequest) *pb.Error {
	return cmp.Or(
		checkName("name", r.GetName()),
		checkOptionalTTL("ttl", r.GetTtl(), MinSessionTTL),
		checkMetadata(r.GetMetadata()))
}

func validateKeepAlive(r *pb.KeepAliveRequest) *pb.Error {
	return cmp.Or(checkSessionID(r), checkOptionalTTL("ttl", r.GetTtl(), MinSessionTTL))
}

func validateAcquire(r *pb.AcquireRequest) *pb.Error {
	return cmp.Or(
		checkSessionID(r),
		checkSeq(r.GetSeq()),
		checkClaims(r),
		checkNonNegative("poll_timeout", r.GetPollTimeout()))
}

// checkClaims accepts a request without any lock or option. A retry may omit them, so that a long
// wait does not send and log thousands of lock names with every poll (N15).
func checkClaims(r *pb.AcquireRequest) *pb.Error {
	hasOwnClaim := r.GetLock() != "" || hasOptions(r)
	switch {
	case hasOwnClaim && len(r.Locks) > 0:
		return Invalid("locks", "cannot be combined with lock or its options; give each element its own options")
	case hasOwnClaim:
		return checkClaim(r)
	case len(r.GetLocks()) > MaxClaims:
		return Invalid("locks", "must have at most %d elements, got %d", MaxClaims, len(r.Locks))
	}

	named := make(map[string]bool, len(r.GetLocks()))
	for i, claim := range r.GetLocks() {
		err := checkClaim(claim)
		if err == nil && named[claim.Lock] {
			err = Invalid("lock", "%q is named twice", claim.Lock)
		}
		if err != nil {
			path := fmt.Sprintf("locks[%d].", i)
			err.Field = path + err.Field
			err.Message = path + err.Message
			return err
		}
		named[claim.Lock] = true
	}
	return nil
}

// hasOptions reports whether c has an option. A zero duration counts as unset (N5).
func hasOptions(c Claim) bool {
	hasDuration := c.GetTtl().AsDuration() != 0 || c.GetMinHold().AsDuration() != 0
	return hasDuration || c.GetMode() != pb.Mode_MODE_UNSPECIFIED || c.GetNoWait() || c.GetMaxQueue() != 0 ||
		c.GetLimit() != 0 || c.GetLatest() != 0 || c.GetOnce() != ""
}

func checkClaim(c Claim) *pb.Error {
	return cmp.Or(
		checkLock(c),
		checkMode(c),
		checkOptionalTTL("ttl", c.GetTtl(), minLeaseTTL),
		checkOptionalTTL("min_hold", c.GetMinHold(), 0),
		checkLatest(c),
		checkOnce(c))
}

func checkLatest(c Claim) *pb.Error {
	switch {
	case c.GetLatest() == 0:
		return nil
	case c.GetLatest() < 0:
		return Invalid("latest", "must be positive, got %d", c.GetLatest())
	case c.GetMode() == pb.Mode_MODE_SHARED:
		return Invalid("latest", "requires exclusive mode")
	case c.GetNoWait() || c.GetMaxQueue() != 0:
		return Invalid("latest", "cannot be combined with no_wait or max_queue, which would refuse the newest job")
	}
	return nil
}

func checkOnce(c Claim) *pb.Error {
	if c.GetOnce() == "" {
		return nil
	}
	if c.GetMode() == pb.Mode_MODE_SHARED {
		return Invalid("once", "requires exclusive mode")
	}
	return checkOnceValue(c.GetOnce())
}

func checkOnceValue(value string) *pb.Error {
	if err := record.CheckValue(value); err != nil {
		return Invalid("once", "%v", err)
	}
	return nil
}

// CheckNewAcquire returns a REASON_INVALID_ARGUMENT error if r, which may be nil, must not be
// logged although [Validate] accepts it. Only the leader makes these checks, so an older log that
// has such a request stays valid, and its session can still renew and release its leases.
func CheckNewAcquire(r *pb.AcquireRequest) *pb.Error {
	withOnce := ""
	for claim := range Claims(r) {
		if err := checkNotSlotScope(claim.GetLock()); err != nil {
			return err
		}
		if claim.GetOnce() == "" {
			continue
		}
		// Every turn of a set reads the record of each lock that has once (N15).
		if withOnce != "" {
			return Invalid("locks", "may have once on only one lock, but both %q and %q have it", withOnce, claim.GetLock())
		}
		withOnce = claim.GetLock()
	}
	return nil
}

// checkNotSlotScope returns an error if a lock's name looks like the fencing scope of a semaphore's
// slot, NAME#SLOT (N11). The two would share a scope with unrelated tokens.
//
// Only new acquires are checked. Such a lock in an existing log stays valid, so its holder can
// renew it, release it and repeat its acquire. Plain logs have no semaphores, and so no
// restriction.
func checkNotSlotScope(lock string) *pb.Error {
	withoutDigits := strings.TrimRight(lock, "0123456789")
	if withoutDigits == lock || !strings.HasSuffix(withoutDigits, "#") {
		return nil
	}
	return Invalid("lock", "%q must not end in # and digits, because that names a slot of a semaphore; "+
		"use another separator, such as -", lock)
}

func validateCancelAcquire(r *pb.CancelAcquireRequest) *pb.Error {
	return cmp.Or(checkSessionID(r), checkSeq(r.GetSeq()))
}

func validateRenew(r *pb.RenewRequest) *pb.Error {
	return cmp.Or(checkSessionID(r), checkLock(r), checkToken(r), checkTTL("ttl", r.GetTtl(), minLeaseTTL))
}

func validateRelease(r *pb.ReleaseRequest) *pb.Error {
	return cmp.Or(checkSessionID(r), checkLock(r), checkToken(r))
}

func validateMarkDone(r *pb.MarkDoneRequest) *pb.Error {
	return cmp.Or(checkLock(r), checkOnceValue(r.GetOnce()), checkToken(r))
}

func validateWrite(r *pb.WriteRequest) *pb.Error {
	return cmp.Or(
		checkLock(r),
		checkName("key", r.GetKey()),
		checkString("value", r.GetValue(), MaxValueBytes),
		checkToken(r))
}

func validateDelete(r *pb.DeleteRequest) *pb.Error {
	return cmp.Or(checkLock(r), checkName("key", r.GetKey()), checkToken(r))
}

func validateRead(r *pb.ReadRequest) *pb.Error {
	return cmp.Or(checkLock(r), checkName("key", r.GetKey()))
}

func validateRevoke(r *pb.RevokeRequest) *pb.Error {
	return cmp.Or(checkLock(r), checkToken(r))
}

func validateGetStats(*pb.GetStatsRequest) *pb.Error { return nil }

func validateListLocks(r *pb.ListLocksRequest) *pb.Error {
	return cmp.Or(
		checkFilter("prefix", r.GetPrefix()),
		checkFilter("cursor", r.GetCursor()),
		checkFilter("contains", r.GetContains()),
		checkFilter("host", r.GetHost()))
}

func validateListSessions(r *pb.ListSessionsRequest) *pb.Error {
	const maxCursorBytes = 2 * MaxNameBytes // an age and a name
	if len(r.GetCursor()) > maxCursorBytes {
		return checkString("cursor", r.GetCursor(), maxCursorBytes)
	}
	if _, known := pb.ListSessionsRequest_State_name[int32(r.GetState())]; !known {
		return Invalid("state", "must be a known state")
	}
	return cmp.Or(
		checkFilter("prefix", r.GetPrefix()),
		checkFilter("contains", r.GetContains()),
		checkFilter("host", r.GetHost()))
}

func validateListEvents(r *pb.ListEventsRequest) *pb.Error {
	if r == nil {
		return Invalid("op", "must be set")
	}
	return cmp.Or(
		checkFilter("prefix", r.Prefix),
		checkFilter("session_id", r.SessionId),
		checkNonNegative("poll_timeout", r.PollTimeout))
}

func validateListProblems(r *pb.ListProblemsRequest) *pb.Error {
	return cmp.Or(checkFilter("lock", r.GetLock()), checkFilter("session_id", r.GetSessionId()))
}

func checkString(field, s string, maxBytes int) *pb.Error {
	switch {
	case s == "":
		return Invalid(field, "must not be empty")
	case len(s) > maxBytes:
		return Invalid(field, "must be at most %d bytes long, got %d", maxBytes, len(s))
	case !utf8.ValidString(s):
		return Invalid(field, "must be valid UTF-8")
	}
	return nil
}

func checkName(field, s string) *pb.Error { return checkString(field, s, MaxNameBytes) }

func checkFilter(field, s string) *pb.Error {
	if s == "" {
		return nil
	}
	return checkName(field, s)
}

func checkLock[M withLock](r M) *pb.Error { return checkName("lock", r.GetLock()) }

func checkSessionID[M withSessionID](r M) *pb.Error {
	return checkName("session_id", r.GetSessionId())
}

func checkToken(r interface{ GetToken() int64 }) *pb.Error {
	if token := r.GetToken(); token < 1 || token > lease.MaxMagnitude {
		return Invalid("token", "must be between 1 and 2^62, got %d", token)
	}
	return nil
}

func checkSeq(seq uint64) *pb.Error {
	if seq == 0 {
		return Invalid("seq", "must be at least 1")
	}
	return nil
}

func checkMode(c Claim) *pb.Error {
	switch c.GetMode() {
	case pb.Mode_MODE_UNSPECIFIED, pb.Mode_MODE_EXCLUSIVE:
		if c.GetLimit() != 0 {
			return Invalid("limit", "requires shared mode")
		}
	case pb.Mode_MODE_SHARED:
		if c.GetMinHold().AsDuration() != 0 {
			return Invalid("min_hold", "requires exclusive mode")
		}
	default:
		return Invalid("mode", "must be MODE_EXCLUSIVE or MODE_SHARED, got %d", c.GetMode())
	}
	return nil
}

func checkTTL(field string, d *durationpb.Duration, minimum time.Duration) *pb.Error {
	ttl := d.AsDuration()
	if !d.IsValid() || ttl < minimum || ttl > MaxTTL {
		return Invalid(field, "must be between %v and %v, got %v", minimum, MaxTTL, ttl)
	}
	return nil
}

func checkOptionalTTL(field string, d *durationpb.Duration, minimum time.Duration) *pb.Error {
	if d.GetSeconds() == 0 && d.GetNanos() == 0 {
		return nil
	}
	return checkTTL(field, d, minimum)
}

func checkNonNegative(field string, d *durationpb.Duration) *pb.Error {
	if d != nil && (!d.IsValid() || d.AsDuration() < 0) {
		return Invalid(field, "must be a valid, non-negative duration")
	}
	return nil
}

func checkMetadata(metadata map[string]string) *pb.Error {
	size := 0
	for key, value := range metadata {
		if key == "" || !utf8.ValidString(key) || !utf8.ValidString(value) {
			return Invalid("metadata", "must be valid UTF-8 and have non-empty keys")
		}
		size += len(key) + len(value)
	}
	if len(metadata) > maxMetadataEntries || size > MaxMetadataBytes {
		return Invalid("metadata", "must have at most %d entries and %d bytes, got %d and %d",
			maxMetadataEntries, MaxMetadataBytes, len(metadata), size)
	}
	return nil
}
