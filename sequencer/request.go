package sequencer

import (
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// applyRequest checks a request and passes it to its handler.
func (m *Machine) applyRequest(req *pb.Request, newSessionID string) *pb.Response {
	if err := request.Validate(req); err != nil {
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
