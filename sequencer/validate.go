package sequencer

import (
	"cmp"
	"fmt"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// These bounds are part of the rules, so changing one needs a new ClusterVersion.
const (
	defaultSessionTTL = 15 * time.Second
	minSessionTTL     = 100 * time.Millisecond
	minLeaseTTL       = time.Millisecond
	maxTTL            = 24 * time.Hour

	maxNameBytes       = 1 << 10
	maxValueBytes      = 64 << 10
	maxMetadataEntries = 32
	maxMetadataBytes   = 4 << 10
)

// validate checks the arguments of a request without looking at the state. It returns an error for
// the first invalid field, or nil.
func validate(req *pb.Request) *pb.Error {
	switch op := req.GetOp().(type) {
	case *pb.Request_OpenSession:
		r := op.OpenSession
		return cmp.Or(checkName("name", r.GetName()), checkOptionalTTL("ttl", r.GetTtl(), minSessionTTL),
			checkMetadata(r.GetMetadata()))
	case *pb.Request_KeepAlive:
		return checkSessionID(op.KeepAlive)
	case *pb.Request_CloseSession:
		return checkSessionID(op.CloseSession)
	case *pb.Request_Acquire:
		r := op.Acquire
		return cmp.Or(checkSessionID(r), checkSeq(r.GetSeq()), checkLock(r), checkMode(r),
			checkOptionalTTL("ttl", r.GetTtl(), minLeaseTTL), checkOptionalTTL("min_hold", r.GetMinHold(), 0),
			checkPollTimeout(r.GetPollTimeout()))
	case *pb.Request_CancelAcquire:
		return cmp.Or(checkSessionID(op.CancelAcquire), checkSeq(op.CancelAcquire.GetSeq()))
	case *pb.Request_Renew:
		r := op.Renew
		return cmp.Or(checkSessionID(r), checkLock(r), checkToken(r), checkTTL("ttl", r.GetTtl(), minLeaseTTL))
	case *pb.Request_Release:
		return cmp.Or(checkSessionID(op.Release), checkLock(op.Release), checkToken(op.Release))
	case *pb.Request_Write:
		r := op.Write
		return cmp.Or(checkLock(r), checkName("key", r.GetKey()), checkString("value", r.GetValue(), maxValueBytes),
			checkToken(r))
	case *pb.Request_Delete:
		return cmp.Or(checkLock(op.Delete), checkName("key", op.Delete.GetKey()), checkToken(op.Delete))
	case *pb.Request_Revoke:
		return cmp.Or(checkLock(op.Revoke), checkToken(op.Revoke))
	case *pb.Request_RevokeSession:
		return checkSessionID(op.RevokeSession)
	case *pb.Request_Read:
		return cmp.Or(checkLock(op.Read), checkName("key", op.Read.GetKey()))
	case *pb.Request_GetLock:
		return checkLock(op.GetLock)
	case *pb.Request_GetSession:
		return checkSessionID(op.GetSession)
	case *pb.Request_GetWaitChain:
		return checkSessionID(op.GetWaitChain)
	case *pb.Request_ListLocks:
		return cmp.Or(checkFilter("prefix", op.ListLocks.GetPrefix()), checkFilter("cursor", op.ListLocks.GetCursor()))
	case *pb.Request_ListSessions:
		if cursor := op.ListSessions.GetCursor(); len(cursor) > 2*maxNameBytes { // an age and a name
			return checkString("cursor", cursor, 2*maxNameBytes)
		}
		return checkFilter("prefix", op.ListSessions.GetPrefix())
	case *pb.Request_GetStats:
		return nil
	case *pb.Request_ListProblems:
		r := op.ListProblems
		return cmp.Or(checkFilter("lock", r.GetLock()), checkFilter("session_id", r.GetSessionId()))
	case *pb.Request_ListEvents:
		if r := op.ListEvents; r != nil {
			return cmp.Or(checkFilter("prefix", r.Prefix), checkFilter("session_id", r.SessionId),
				checkPollTimeout(r.PollTimeout))
		}
	}
	return invalid("op", "must be set")
}

// invalid returns an error whose message starts with the name of the field.
func invalid(field, format string, args ...any) *pb.Error {
	message := field + " " + fmt.Sprintf(format, args...)
	return &pb.Error{Reason: pb.Reason_REASON_INVALID_ARGUMENT, Field: field, Message: message}
}

func checkString(field, s string, maxBytes int) *pb.Error {
	switch {
	case s == "":
		return invalid(field, "must not be empty")
	case len(s) > maxBytes:
		return invalid(field, "must be at most %d bytes long, got %d", maxBytes, len(s))
	case !utf8.ValidString(s):
		return invalid(field, "must be valid UTF-8")
	}
	return nil
}

func checkName(field, s string) *pb.Error { return checkString(field, s, maxNameBytes) }

func checkFilter(field, s string) *pb.Error {
	if s == "" {
		return nil
	}
	return checkName(field, s)
}

func checkLock(r interface{ GetLock() string }) *pb.Error { return checkName("lock", r.GetLock()) }

func checkSessionID(r interface{ GetSessionId() string }) *pb.Error {
	return checkName("session_id", r.GetSessionId())
}

func checkToken(r interface{ GetToken() int64 }) *pb.Error {
	if token := r.GetToken(); token < 1 || token > lease.MaxMagnitude {
		return invalid("token", "must be between 1 and 2^62, got %d", token)
	}
	return nil
}

func checkSeq(seq uint64) *pb.Error {
	if seq == 0 {
		return invalid("seq", "must be at least 1")
	}
	return nil
}

func checkMode(r *pb.AcquireRequest) *pb.Error {
	switch r.GetMode() {
	case pb.Mode_MODE_UNSPECIFIED, pb.Mode_MODE_EXCLUSIVE:
		if r.GetLimit() != 0 {
			return invalid("limit", "requires shared mode")
		}
	case pb.Mode_MODE_SHARED:
		if r.GetMinHold().AsDuration() != 0 {
			return invalid("min_hold", "requires exclusive mode")
		}
	default:
		return invalid("mode", "must be MODE_EXCLUSIVE or MODE_SHARED, got %d", r.GetMode())
	}
	return nil
}

func checkTTL(field string, d *durationpb.Duration, minimum time.Duration) *pb.Error {
	if ttl := d.AsDuration(); !d.IsValid() || ttl < minimum || ttl > maxTTL {
		return invalid(field, "must be between %v and %v, got %v", minimum, maxTTL, ttl)
	}
	return nil
}

func checkOptionalTTL(field string, d *durationpb.Duration, minimum time.Duration) *pb.Error {
	if d.GetSeconds() == 0 && d.GetNanos() == 0 {
		return nil
	}
	return checkTTL(field, d, minimum)
}

func checkPollTimeout(d *durationpb.Duration) *pb.Error {
	if d != nil && (!d.IsValid() || d.AsDuration() < 0) {
		return invalid("poll_timeout", "must be a valid, non-negative duration")
	}
	return nil
}

func checkMetadata(metadata map[string]string) *pb.Error {
	size := 0
	for key, value := range metadata {
		if key == "" || !utf8.ValidString(key) || !utf8.ValidString(value) {
			return invalid("metadata", "must be valid UTF-8 and have non-empty keys")
		}
		size += len(key) + len(value)
	}
	if len(metadata) > maxMetadataEntries || size > maxMetadataBytes {
		return invalid("metadata", "must have at most %d entries and %d bytes, got %d and %d",
			maxMetadataEntries, maxMetadataBytes, len(metadata), size)
	}
	return nil
}

func checkTokenFloor(floor lease.Token) *pb.Error {
	if floor < 0 || floor > lease.MaxTokenFloor {
		return invalid("token_floor", "must be between 0 and 2^61, got %d", floor)
	}
	return nil
}

func checkVersion(version uint32) *pb.Error {
	if version > ClusterVersion {
		return invalid("cluster_version", "is %d, but this program supports only up to %d; upgrade lkactor",
			version, ClusterVersion)
	}
	return nil
}
