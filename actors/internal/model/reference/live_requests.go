package reference

import (
	"cmp"
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file validates and dispatches the requests of the [Live] model. It spells out the limits
// instead of importing the engine's, so that a mistake in those fails a test.

// ClusterVersion is the newest version of the rules that [Live] models. Behavior that a later
// version introduces must apply only once a command has enabled that version.
const ClusterVersion = 1

const day = 24 * time.Hour

// maxSetSize is the number of locks that an acquire can name (N15).
const maxSetSize = 10_000

// dispatch runs a request whose fields are valid.
func (m *Live) dispatch(cmd *pb.Command) *pb.Response {
	switch op := cmd.GetRequest().Op.(type) {
	case *pb.Request_OpenSession:
		return m.openSession(cmd.NewSessionId, cmd.User, op.OpenSession)
	case *pb.Request_KeepAlive:
		return asOwner(m, cmd.User, op.KeepAlive, m.keepAlive)
	case *pb.Request_CloseSession:
		return m.closeSession(cmd.User, op.CloseSession)
	case *pb.Request_Acquire:
		return asOwner(m, cmd.User, op.Acquire, m.acquire)
	case *pb.Request_CancelAcquire:
		return asOwner(m, cmd.User, op.CancelAcquire, m.cancelAcquire)
	case *pb.Request_Renew:
		return asOwner(m, cmd.User, op.Renew, m.renew)
	case *pb.Request_Release:
		return asOwner(m, cmd.User, op.Release, m.release)
	case *pb.Request_Revoke:
		return m.revoke(op.Revoke)
	case *pb.Request_RevokeSession:
		return m.revokeSession(op.RevokeSession)
	case *pb.Request_Resize:
		return m.resize(cmd.User, op.Resize)
	case *pb.Request_MarkDone:
		return m.markDone(cmd.User, op.MarkDone)
	case *pb.Request_Write:
		return m.write(cmd.User, op.Write)
	case *pb.Request_Delete:
		return m.delete(op.Delete)
	case *pb.Request_Read:
		return m.read(op.Read)
	case *pb.Request_GetLock:
		return m.getLock(op.GetLock)
	case *pb.Request_GetSession:
		return m.getSession(op.GetSession)
	case *pb.Request_ListLocks:
		return m.listLocks(op.ListLocks)
	case *pb.Request_ListSessions:
		return m.listSessions(op.ListSessions)
	case *pb.Request_GetWaitChain:
		return m.getWaitChain(op.GetWaitChain)
	}
	panic("reference: unsupported request " + cmd.String())
}

// invalidField returns the name of an invalid field of req, or "". The check functions below follow
// the same convention.
func invalidField(req *pb.Request) string {
	switch op := req.Op.(type) {
	case *pb.Request_OpenSession:
		r := op.OpenSession
		return cmp.Or(
			checkName("name", r.Name),
			checkDuration("ttl", r.Ttl, 100*time.Millisecond, day),
			checkMetadata(r.Metadata))
	case *pb.Request_KeepAlive:
		return cmp.Or(checkSession(op.KeepAlive), checkDuration("ttl", op.KeepAlive.Ttl, 100*time.Millisecond, day))
	case *pb.Request_CloseSession:
		return checkSession(op.CloseSession)
	case *pb.Request_Acquire:
		r := op.Acquire
		return cmp.Or(
			checkSession(r),
			check("seq", r.Seq > 0),
			checkLocks(r),
			checkDuration("poll_timeout", r.PollTimeout, 0, never))
	case *pb.Request_CancelAcquire:
		return cmp.Or(checkSession(op.CancelAcquire), check("seq", op.CancelAcquire.Seq > 0))
	case *pb.Request_Renew:
		r := op.Renew
		return cmp.Or(
			checkSession(r),
			checkLease(r.Lock, r.Token),
			check("ttl", r.Ttl.AsDuration() != 0),
			checkDuration("ttl", r.Ttl, time.Millisecond, day))
	case *pb.Request_Release:
		return cmp.Or(checkSession(op.Release), checkLease(op.Release.Lock, op.Release.Token))
	case *pb.Request_Revoke:
		return checkLease(op.Revoke.Lock, op.Revoke.Token)
	case *pb.Request_RevokeSession:
		return checkSession(op.RevokeSession)
	case *pb.Request_Resize:
		return checkName("lock", op.Resize.Lock)
	case *pb.Request_MarkDone:
		return cmp.Or(checkLease(op.MarkDone.Lock, op.MarkDone.Token), checkOnce(op.MarkDone.Once))
	case *pb.Request_Write:
		r := op.Write
		return cmp.Or(checkLease(r.Lock, r.Token), checkName("key", r.Key), checkText("value", r.Value, 64<<10))
	case *pb.Request_Delete:
		return cmp.Or(checkLease(op.Delete.Lock, op.Delete.Token), checkName("key", op.Delete.Key))
	case *pb.Request_Read:
		return cmp.Or(checkName("lock", op.Read.Lock), checkName("key", op.Read.Key))
	case *pb.Request_GetLock:
		return checkName("lock", op.GetLock.Lock)
	case *pb.Request_GetSession:
		return checkSession(op.GetSession)
	case *pb.Request_GetWaitChain:
		return checkSession(op.GetWaitChain)
	}
	return ""
}

// checkLocks accepts one lock, a set, or neither a lock nor an option, as in a retry (N15).
func checkLocks(r *pb.AcquireRequest) string {
	inline := inlineClaim(r)
	if len(r.Locks) == 0 {
		if isEmpty(inline) {
			return ""
		}
		return checkClaim(inline)
	}
	if !isEmpty(inline) || len(r.Locks) > maxSetSize {
		return "locks"
	}
	named := map[string]bool{}
	for i, c := range r.Locks {
		if field := cmp.Or(checkClaim(c), check("lock", !named[c.Lock])); field != "" {
			return fmt.Sprintf("locks[%d].%s", i, field)
		}
		named[c.Lock] = true
	}
	return ""
}

// isEmpty reports whether c has no lock and no option. A zero option is unset (N5).
func isEmpty(c *pb.Claim) bool {
	hasDuration := c.Ttl.AsDuration() != 0 || c.MinHold.AsDuration() != 0
	hasNumber := c.Mode != 0 || c.MaxQueue != 0 || c.Limit != 0 || c.Latest != 0
	return c.Lock == "" && c.Once == "" && !c.NoWait && !hasDuration && !hasNumber
}

func checkClaim(c *pb.Claim) string {
	shared := c.Mode == pb.Mode_MODE_SHARED
	alwaysQueues := !c.NoWait && c.MaxQueue == 0
	_, knownMode := pb.Mode_name[int32(c.Mode)]
	return cmp.Or(
		checkName("lock", c.Lock),
		check("mode", knownMode),
		checkDuration("ttl", c.Ttl, time.Millisecond, day),
		checkDuration("min_hold", c.MinHold, 0, day),
		check("min_hold", !shared || c.MinHold.AsDuration() == 0),
		check("limit", shared || c.Limit == 0),
		check("latest", c.Latest >= 0),
		check("latest", c.Latest == 0 || !shared),
		check("latest", c.Latest == 0 || alwaysQueues),
		check("once", c.Once == "" || !shared),
		check("once", c.Once == "" || checkOnce(c.Once) == ""))
}

func check(field string, valid bool) string {
	if valid {
		return ""
	}
	return field
}

func checkSession(req sessionRequest) string { return check("session_id", req.GetSessionId() != "") }

func checkName(field, s string) string { return checkText(field, s, 1024) }

func checkText(field, s string, maxBytes int) string {
	return check(field, s != "" && len(s) <= maxBytes && utf8.ValidString(s))
}

func checkOnce(value string) string {
	return cmp.Or(checkText("once", value, 64), check("once", !strings.ContainsFunc(value, unicode.IsControl)))
}

func checkLease(lock string, token int64) string {
	return cmp.Or(checkName("lock", lock), check("token", 1 <= token && token <= 1<<62))
}

// checkDuration accepts a duration that is unset, zero or in the range [lo, hi].
func checkDuration(field string, d *durationpb.Duration, lo, hi time.Duration) string {
	if d == nil {
		return ""
	}
	if !d.IsValid() {
		return field
	}
	v := d.AsDuration()
	inRange := lo <= v && v <= hi
	return check(field, v == 0 || inRange)
}

func checkMetadata(metadata map[string]string) string {
	size := 0
	for key, value := range metadata {
		if key == "" || !utf8.ValidString(key) || !utf8.ValidString(value) {
			return "metadata"
		}
		size += len(key) + len(value)
	}
	return check("metadata", len(metadata) <= 32 && size <= 4096)
}
