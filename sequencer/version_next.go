//go:build nextrules

package sequencer

import "github.com/leasekeeper/lkactor/sequencer/pb"

// ClusterVersion simulates a future release for the rolling-upgrade test.
const ClusterVersion = 2

func (m *Machine) checkNewerRules(req *pb.Request) *pb.Error {
	if m.live.version == ClusterVersion && req.GetAcquire().GetLock() == "retired" {
		return invalid("lock", "is retired")
	}
	return nil
}
