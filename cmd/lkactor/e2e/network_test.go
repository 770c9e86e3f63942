//go:build linux && integration

package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
)

// inNamespace is set in the child process in which TestPartitions has its own network.
const inNamespace = "E2E_IN_NAMESPACE"

// partitionTime is long enough for the members to elect a new leader.
const partitionTime = 3 * time.Second

// Each leader in turn is cut off from one peer and then from both, while clients reach all members.
func TestPartitions(t *testing.T) {
	if os.Getenv(inNamespace) == "" {
		rerunInNamespace(t)
		return
	}
	host := func(i int) string { return fmt.Sprint("10.0.0.", i%3+1) }
	c := newCluster(t, func(i int) (string, string) { return host(i) + ":7421", host(i) + ":7411" })
	key := c.run("lkactor key create test --auth-file auth.yaml --role admin | tee key", 0, `\S+`)
	c.env = append(c.env, "LKACTOR_CA=ca.pem", "LKACTOR_API_KEY_FILE=key")
	c.run(`ip link set lo up
		ip link add switch type bridge
		ip address add 10.0.0.100/24 dev switch
		ip link set switch up`, 0, "")

	var enter []string // the command prefix for each member's network
	for i, name := range memberNames {
		owner := exec.Command("sleep", "1000")
		owner.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
		check(t, owner.Start())
		t.Cleanup(func() {
			_ = owner.Process.Kill()
			_ = owner.Wait()
		})
		enter = append(enter, fmt.Sprintf("nsenter -t %d -n ", owner.Process.Pid))
		script := fmt.Sprintf(`ip link add to-%[1]s type veth peer name eth0 netns %[2]d
			ip link set to-%[1]s up master switch
			%[3]s sh -ec 'ip link set lo up; ip address add %[4]s/24 dev eth0; ip link set eth0 up'`,
			name, owner.Process.Pid, enter[i], host(i))
		c.run(script, 0, "")
		c.flags[name] += " --tls-cert " + name + ".pem --tls-key " + name + ".key --auth-file auth.yaml"
		c.startMembers(enter[i]+"lkactor", name)
	}
	c.awaitHealthy()

	roots := x509.NewCertPool()
	ca := c.run("cat ca.pem", 0, "(?s).*")
	roots.AppendCertsFromPEM([]byte(ca))
	startLoad(t, client.Config{Endpoints: c.endpoints, TLS: &tls.Config{RootCAs: roots}, APIKey: key}, 16)
	for i, name := range memberNames {
		for _, peers := range []string{host(i + 1), host(i+1) + " " + host(i+2)} {
			route := func(action string) {
				c.run("for peer in "+peers+"; do "+enter[i]+"ip route "+action+" blackhole $peer; done", 0, "")
			}
			c.transferLeader(name)
			route("add")
			time.Sleep(partitionTime)
			route("del")
			c.awaitHealthy()
		}
	}
}

func rerunInNamespace(t *testing.T) {
	t.Parallel()
	child := exec.Command("/proc/self/exe", "-test.run=^"+t.Name()+"$", "-test.v")
	child.Env = append(os.Environ(), inNamespace+"=1")
	child.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNET,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
	out, err := child.CombinedOutput()
	if child.ProcessState == nil {
		t.Fatalf("network namespaces are unavailable: %v", err)
	}
	t.Logf("%s", out)
	check(t, err)
}
