package sequencer

import (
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
