//go:build linux

package harness

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

// maxLag is how many log entries a healthy member may have left to apply.
const maxLag = 16

// A Member is one "lkactor serve" process.
type Member struct {
	Process
	Name     string
	Data     string      // the data directory
	Endpoint string      // the address for clients
	Peer     string      // the address that other members dial
	TLS      *tls.Config // for calls to Endpoint, if it uses TLS
}

// http returns a client for the member's endpoint, and its URL.
func (m *Member) http() (*http.Client, string) {
	if m.TLS == nil {
		return http.DefaultClient, "http://" + m.Endpoint
	}
	transport := &http.Transport{TLSClientConfig: m.TLS, DisableKeepAlives: true}
	return &http.Client{Transport: transport}, "https://" + m.Endpoint
}

// Admin returns a client for the member's AdminService.
func (m *Member) Admin() pbconnect.AdminServiceClient {
	return pbconnect.NewAdminServiceClient(m.http())
}

// A Cluster is a single server or several members, with their data in a temporary directory.
type Cluster struct {
	Members []*Member
	APIKey  string // for status calls and metrics, if the servers have an auth file
}

// NewCluster prepares a cluster without starting it. The flags are passed to "lkactor serve".
// Unless they set a token floor, tokens start at 1, as the models and workloads expect.
func NewCluster(binary string, size int, flags ...string) (*Cluster, error) {
	dir, err := os.MkdirTemp("", "cluster-")
	if err != nil {
		return nil, err
	}
	c := new(Cluster)
	var peers []string
	for i := range size {
		name := string(rune('a' + i))
		host := Loopback()
		m := &Member{
			Name:     name,
			Data:     filepath.Join(dir, name),
			Endpoint: host + ":17411",
			Peer:     host + ":17412",
		}
		m.Log = m.Data + ".log"
		m.Args = []string{binary, "serve", "--id", name, "--data", m.Data, "--listen", m.Endpoint, "--token-floor", "0"}
		m.Args = append(m.Args, flags...)
		c.Members = append(c.Members, m)
		peers = append(peers, name+"="+m.Peer)
	}
	if size > 1 {
		for _, m := range c.Members {
			m.Args = append(m.Args, "--cluster", strings.Join(peers, ","))
		}
	}
	return c, nil
}

// NewCertificates runs "lkactor cluster init" for the members, and returns its directory.
func NewCertificates(ctx context.Context, binary string, members []*Member) (dir string, err error) {
	dir, err = os.MkdirTemp("", "certs-")
	if err != nil {
		return "", err
	}
	cmd := Command(ctx, binary, "cluster", "init", dir)
	for _, m := range members {
		host, _, err := net.SplitHostPort(m.Peer)
		if err != nil {
			return "", err
		}
		cmd.Args = append(cmd.Args, "--members", m.Name+"="+host)
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("lkactor cluster init: %w: %s", err, out)
	}
	return dir, nil
}

// SecurePeers enables TLS between the members, which a cluster with an auth file requires. The
// directory comes from [NewCertificates].
func (c *Cluster) SecurePeers(dir string) {
	for _, m := range c.Members {
		m.Args = append(m.Args,
			"--cluster-ca", filepath.Join(dir, m.Name, "cluster-ca.pem"),
			"--cluster-cert", filepath.Join(dir, m.Name, "member.pem"),
			"--cluster-key", filepath.Join(dir, m.Name, "member.key"))
	}
}

// Start starts the members that are not running, and then calls [Cluster.Healthy].
func (c *Cluster) Start(ctx context.Context) (leader int, err error) {
	for _, m := range c.Members {
		if !m.Running() {
			if err := m.Start(); err != nil {
				return 0, err
			}
		}
	}
	return c.Healthy(ctx)
}

// Close kills the members and removes their data. It keeps their logs.
func (c *Cluster) Close() {
	for _, m := range c.Members {
		m.Kill()
		_ = os.RemoveAll(m.Data)
	}
}

// Endpoints returns the client addresses of all members. The list starts at index first and wraps
// around. The order matters only to callers that index the list: lkactor's clients shuffle it.
func (c *Cluster) Endpoints(first int) (endpoints []string) {
	for i := range c.Members {
		endpoints = append(endpoints, c.Members[(first+i)%len(c.Members)].Endpoint)
	}
	return endpoints
}

// Status returns m's view of the cluster. It is safe for concurrent use.
func (c *Cluster) Status(ctx context.Context, m *Member) (*pb.ClusterStatus, error) {
	ctx, info := connect.NewClientContext(ctx)
	if c.APIKey != "" {
		info.RequestHeader().Set("Authorization", "Bearer "+c.APIKey)
	}
	resp, err := m.Admin().GetClusterStatus(ctx, &pb.GetClusterStatusRequest{})
	return resp.GetCluster(), err
}

// Metrics returns m's metrics in the Prometheus text format.
func (c *Cluster) Metrics(ctx context.Context, m *Member) ([]byte, error) {
	client, url := m.http()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	if c.APIKey != "" {
		req.Header.Set("Authorization", "Bearer "+c.APIKey)
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("metrics of member %s: %s", m.Name, resp.Status)
	}
	return io.ReadAll(resp.Body)
}

// Healthy waits until all members are voters, have caught up and agree on a leader. It returns the
// leader's index.
func (c *Cluster) Healthy(ctx context.Context) (leader int, err error) {
	unhealthy := func(m *pb.Member) bool { return !m.Voter || m.Error != "" || m.Lag > maxLag }
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	err = Retry(ctx, func(ctx context.Context) error {
		for _, m := range c.Members {
			if !m.Running() {
				giveUp()
				return fmt.Errorf("member %s has exited; see %s", m.Name, m.Log)
			}
		}
		for i, m := range c.Members {
			status, err := c.Status(ctx, m)
			if err != nil {
				return fmt.Errorf("member %s: %w; see %s", m.Name, err, m.Log)
			}
			seen := slices.IndexFunc(c.Members, func(m *Member) bool { return m.Name == status.Leader })
			knowsLeader := seen >= 0 && status.LeaderSince != nil
			agrees := i == 0 || seen == leader
			allHealthy := len(status.Members) == len(c.Members) && !slices.ContainsFunc(status.Members, unhealthy)
			if !knowsLeader || !agrees || !allHealthy {
				return fmt.Errorf("member %s reports an unhealthy cluster: %v", m.Name, status)
			}
			leader = seen
		}
		return nil
	})
	return leader, err
}

// PeakMemory returns the highest peak RSS of any member in MiB, or an error if one has exited.
func (c *Cluster) PeakMemory() (peak float64, err error) {
	for _, m := range c.Members {
		memory, err := m.Memory()
		if err != nil {
			return 0, err
		}
		peak = max(peak, memory.Peak)
	}
	return peak, nil
}
