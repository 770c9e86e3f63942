//go:build linux && integration

package network

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

const (
	clientPort = ":7411"
	// sharedName has the addresses of all members, always in the same order.
	sharedName = "locks.test"
	// fileLimit is the members' limit of file descriptors. It is the default of many systems.
	fileLimit = 1024
	// callTimeout limits the operator's calls.
	callTimeout = 10 * time.Second
)

// A transport is how jobs talk to members. Members always use TLS among themselves.
type transport string

const (
	// With withTLS, jobs use the members' names.
	withTLS transport = "TLS"
	// Clients send plaintext only to loopback addresses. With plain, the jobs' hosts therefore
	// translate one of those to each member's address, and only the members use the DNS.
	plain transport = "plain"
	// oneName is like withTLS, but jobs know only sharedName.
	oneName transport = "one name"
)

// forEachTransport runs parallel subtests.
func forEachTransport(t *testing.T, test func(*testing.T, transport)) {
	t.Parallel()
	for _, transport := range []transport{plain, withTLS} {
		t.Run(string(transport), func(t *testing.T) {
			t.Parallel()
			test(t, transport)
		})
	}
}

// A cluster is three members, and the hosts around them.
type cluster struct {
	*router
	transport   transport
	dir         string // the output of "lkactor cluster init"
	members     []*member
	nameServers []*host
	zone        zone
	operator    *host // from which the test itself calls the members
	apiKey      string
	jobs        []*job
}

type member struct {
	*host
	*process
	name     string
	loopback string // the address that stands for the member with the transport plain
	jobHost  *host  // where the jobs run that connect to this member first
}

func (m *member) hostname() string { return m.name + ".test" }

// startCluster returns once all members are ready.
func startCluster(t *testing.T, transport transport, g geography) *cluster {
	c := &cluster{router: newRouter(t, g), transport: transport, dir: filepath.Join(t.TempDir(), "cluster")}
	c.operator = c.addHost(supportRole)
	c.nameServers = []*host{c.addHost(supportRole), c.addHost(supportRole)}
	for _, server := range c.nameServers {
		server.serveDNS(&c.zone)
	}
	c.operator.useNameServers(c.nameServers)
	for i, name := range []string{"a", "b", "c"} {
		m := c.newMember(name)
		m.loopback = fmt.Sprint("127.0.1.", i+1)
		c.members = append(c.members, m)
	}
	c.zone.set(sharedName, c.members...)
	command := fmt.Sprintf("%q cluster init %q --members %s", lkactor, c.dir, memberList(c.members))
	if transport == oneName {
		command += " --shared-name " + sharedName
	}
	c.operator.run(command, "")
	c.apiKey = strings.TrimSpace(c.readFile("admin/api.key"))

	for _, m := range c.members {
		if transport == plain {
			c.translateLoopback(m.jobHost)
		}
		c.createData(m)
		c.startMember(m)
	}
	c.awaitReady(c.members...)
	return c
}

// newMember returns a member that has its hosts and its name in the DNS, but no files yet.
func (c *cluster) newMember(name string) *member {
	m := &member{host: c.addHost(memberRole), name: name, jobHost: c.addHost(jobRole)}
	m.useNameServers(c.nameServers)
	m.jobHost.useNameServers(c.nameServers)
	c.zone.set(m.hostname(), m)
	return m
}

// memberList returns the value of --members.
func memberList(members []*member) string {
	var list []string
	for _, m := range members {
		list = append(list, m.name+"="+m.hostname())
	}
	return strings.Join(list, ",")
}

// createData creates a member's data directory in memory, so that other tests' use of the disk
// cannot cause an election.
func (c *cluster) createData(m *member) {
	data := filepath.Join(c.dir, m.name, "lkactor.data")
	check(c.t, os.Mkdir(data, 0o700))
	m.mount("tmpfs", data, "tmpfs", 0)
}

func (c *cluster) readFile(name string) string {
	content, err := os.ReadFile(filepath.Join(c.dir, name))
	check(c.t, err)
	return string(content)
}

// translateLoopback lets h reach each member at its loopback address. Unlike a proxy, that keeps
// each TCP connection in one piece.
func (c *cluster) translateLoopback(h *host) {
	rules := `add table ip loopback
		add chain ip loopback output { type nat hook output priority -100; }
		add chain ip loopback postrouting { type nat hook postrouting priority 100; }
		add rule ip loopback postrouting oif eth0 masquerade
	`
	for _, m := range c.members {
		rules += fmt.Sprintf("add rule ip loopback output ip daddr %s dnat to %s\n", m.loopback, m.ip)
	}
	h.run("echo 1 >/proc/sys/net/ipv4/conf/eth0/route_localnet && nft -f -", rules)
}

func (c *cluster) startMember(m *member) {
	cmd := exec.Command("prlimit", fmt.Sprint("--nofile=", fileLimit), lkactor, "serve")
	cmd.Dir = filepath.Join(c.dir, m.name)
	cmd.Env = strings.Fields(c.readFile(m.name + "/lkactor.env"))
	if c.transport == plain {
		cmd.Env = slices.DeleteFunc(cmd.Env, func(v string) bool { return strings.HasPrefix(v, "LKACTOR_TLS_") })
		cmd.Args = append(cmd.Args, "--behind-proxy")
	}
	p := m.start(cmd)
	m.process = p
	c.t.Cleanup(func() {
		if c.t.Failed() {
			c.t.Logf("log of member %s:\n%s", m.name, &p.output)
		}
	})
}

// restart stops a member gracefully and starts it again.
func (c *cluster) restart(m *member) {
	c.t.Helper()
	check(c.t, m.cmd.Process.Signal(syscall.SIGTERM))
	check(c.t, m.wait())
	c.startMember(m)
}

func (c *cluster) awaitReady(members ...*member) {
	c.t.Helper()
	for _, m := range members {
		caller := c.newCaller(m)
		await(c.t, func() error {
			_, err := caller.send(http.MethodGet, "/readyz", "")
			return err
		})
		caller.client.CloseIdleConnections()
	}
}

func (c *cluster) leader() *member {
	c.t.Helper()
	caller := c.newCaller(c.members[0])
	defer caller.client.CloseIdleConnections()
	var i int
	await(c.t, func() error {
		var status struct{ Cluster struct{ Leader string } }
		if err := caller.call("AdminService/GetClusterStatus", "{}", &status); err != nil {
			return err
		}
		i = slices.IndexFunc(c.members, func(m *member) bool { return m.name == status.Cluster.Leader })
		if i < 0 {
			return fmt.Errorf("unknown leader %q", status.Cluster.Leader)
		}
		return nil
	})
	return c.members[i]
}

// clientEnv returns the environment for commands and jobs.
func (c *cluster) clientEnv() []string {
	env := []string{"LKACTOR_API_KEY_FILE=" + filepath.Join(c.dir, "admin/api.key")}
	if c.transport != plain {
		env = append(env, "LKACTOR_CA="+filepath.Join(c.dir, "admin/ca.pem"))
	}
	if c.transport == oneName {
		return append(env, "LKACTOR_SERVER="+sharedName+clientPort)
	}
	var endpoints []string
	for _, m := range c.members {
		name := m.hostname()
		if c.transport == plain {
			name = m.loopback
		}
		endpoints = append(endpoints, name+clientPort)
	}
	return append(env, "LKACTOR_SERVER="+strings.Join(endpoints, ","))
}

// A caller is one HTTP/1.1 connection from the operator to a member. It doesn't use the DNS.
type caller struct {
	client *http.Client
	url    string
	apiKey string
}

func (c *cluster) newCaller(m *member) *caller {
	dial := func(_ context.Context, network, address string) (conn net.Conn, err error) {
		err = c.operator.do(func() (err error) {
			conn, err = net.DialTimeout(network, address, callTimeout)
			return err
		})
		return conn, err
	}
	// The cheapest handshake will do, because the jobs test the real one.
	config := &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}}
	client := &http.Client{Timeout: callTimeout, Transport: &http.Transport{DialContext: dial, TLSClientConfig: config}}
	c.t.Cleanup(client.CloseIdleConnections)
	scheme := "https://"
	if c.transport == plain {
		scheme = "http://"
	}
	return &caller{client: client, url: scheme + m.ip.String() + clientPort, apiKey: c.apiKey}
}

// call sends a request in JSON, and decodes the response unless that is nil.
func (c *caller) call(method, request string, response any) error {
	body, err := c.send(http.MethodPost, "/lkactor.v1."+method, request)
	if err != nil || response == nil {
		return err
	}
	return json.Unmarshal(body, response)
}

func (c *caller) send(method, path, body string) ([]byte, error) {
	request, err := http.NewRequest(method, c.url+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Authorization", "Bearer "+c.apiKey)
	response, err := c.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s: %s", request.URL, response.Status, content)
	}
	return content, err
}
