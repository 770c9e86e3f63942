//go:build linux && integration

package e2e

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/leasekeeper/lkactor/actors/client"
)

// The members and all commands run under the race detector, while a cluster under load is
// inspected, reloaded and restarted. The shell fails the test if any process reports a race.
//
// The test is not parallel, because instrumented members are too slow to share the CPU.
func TestClusterUnderRaceDetector(t *testing.T) {
	program := build(t, "-race")
	c := newCluster(t, onLoopback)
	c.env = append(c.env, "PATH="+filepath.Dir(program)+":"+os.Getenv("PATH"), "GORACE=atexit_sleep_ms=0",
		"LKACTOR_HISTORY=true", "LKACTOR_HISTORY_FILE_SIZE=64KiB", "LKACTOR_LOG_LEVEL=debug",
		"LKACTOR_AUTH_FILE=auth.yaml", "LKACTOR_API_KEY_FILE=key")
	key := c.run("lkactor key create ops --role admin | tee key", 0, `\S+`)
	c.startMembers("lkactor", memberNames...)
	c.awaitHealthy()
	stop := startLoad(t, client.Config{Endpoints: c.endpoints, APIKey: key}, 8)
	defer stop()
	watch := c.start("lkactor watch nightly")
	watch.await("Watching")
	holder := c.holder("--lock nightly --ttl 1m")
	waiter := c.waiter("next", "--lock nightly --ttl 1m")

	for i, name := range memberNames {
		c.transferLeader(name)
		c.running[name].signal(syscall.SIGHUP)
		c.running[name].await("reloaded")
		c.run("lkactor sessions; lkactor why", 0, "")
		c.await("lkactor backup "+name+".backup", "Wrote")
		await(t, "lkactor_leader", func() string {
			return httpGetAs(key, "http://"+c.endpoints[i]+"/metrics")
		})
		if name == "b" {
			c.running[name].kill()
		} else {
			c.running[name].stop()
		}
		c.startMembers("lkactor", name)
		c.awaitHealthy()
	}

	c.run("lkactor revoke nightly", 0, "Revoked")
	holder.exits(79, "revoked")
	waiter.finish(0, "token=2")
	watch.await("granted .*token=2")
	stop()
	for _, member := range c.running {
		member.stop()
	}
}
