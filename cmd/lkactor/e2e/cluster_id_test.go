//go:build linux && integration

package e2e

import "testing"

func TestStatusFailsForDifferentClusters(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	_, first := sh.serve("--data first")
	_, second := sh.serve("--data second")
	id := sh.run("lkactor cluster status --json --server "+first, 0, `"clusterId": ?"([\w-]+)"`)
	await(t, `\nlkactor_cluster_info\{cluster_id="`+id+`".*\} 1\n`, func() string {
		return httpGet("http://" + first + "/metrics")
	})
	sh.run("lkactor cluster status --server "+first+","+freeAddress()+","+first, 0, "standalone")
	sh.run("lkactor cluster status --server "+first+","+second, 1, "different clusters.*"+first+" is in "+id)
}
