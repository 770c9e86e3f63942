package client

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

// checkOneCluster asks every endpoint once for its cluster's ID, and returns an error if they
// differ. It ignores endpoints that fail, have not joined a cluster or do not respond in time.
func checkOneCluster(ctx context.Context, cfg Config) error {
	if len(cfg.Endpoints) == 1 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, clusterIDTimeout)
	defer cancel()
	ids := make([]string, len(cfg.Endpoints))
	var queries sync.WaitGroup
	for i := range cfg.Endpoints {
		queries.Go(func() {
			c := newConn(ctx, cfg, i)
			defer c.close()
			resp, err := invoke[pb.GetClusterStatusResponse](
				ctx, c, pbconnect.AdminServiceGetClusterStatusProcedure, &pb.GetClusterStatusRequest{})
			if err == nil {
				ids[i] = resp.GetCluster().GetClusterId()
			}
		})
	}
	queries.Wait()

	distinct := make(map[string]bool)
	var found []string
	for i, id := range ids {
		if id != "" {
			distinct[id] = true
			found = append(found, cfg.Endpoints[i]+" is in "+id)
		}
	}
	if len(distinct) <= 1 {
		return nil
	}
	return fmt.Errorf("the addresses belong to different clusters, which can grant the same lock twice (%s); "+
		"correct the addresses, or stop the servers that should not be running", strings.Join(found, ", "))
}
