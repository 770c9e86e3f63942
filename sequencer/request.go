package sequencer

import (
	"cmp"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// applyRequest checks a request and passes it to its handler.
func (m *Machine) applyRequest(req *pb.Request, newSessionID string) *pb.Response {
	if err := validate(req); err != nil {
		return err.Response()
	}
	if err := m.checkNewerRules(req); err != nil {
		return err.Response()
	}
	switch op := req.Op.(type) {
	case *pb.Request_OpenSession:
		return m.openSession(op.OpenSession, newSessionID)
	case *pb.Request_KeepAlive:
		return m.keepAlive(op.KeepAlive)
	case *pb.Request_CloseSession:
		return m.closeSession(op.CloseSession)
	case *pb.Request_Acquire:
		return m.acquire(op.Acquire)
	case *pb.Request_CancelAcquire:
		return m.cancelAcquire(op.CancelAcquire)
	case *pb.Request_Renew:
		return m.renew(op.Renew)
	case *pb.Request_Release:
		return m.release(op.Release)
	case *pb.Request_Write:
		return m.write(op.Write)
	case *pb.Request_Delete:
		return m.delete(op.Delete)
	case *pb.Request_Revoke:
		return m.revoke(op.Revoke)
	case *pb.Request_RevokeSession:
		return m.revokeSession(op.RevokeSession)
	default:
		return m.viewAt(m.now).query(req)
	}
}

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
