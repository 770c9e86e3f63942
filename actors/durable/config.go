package durable

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/actors/durable/internal/node"
	"github.com/leasekeeper/lkactor/actors/durable/internal/peer"
	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
	"github.com/leasekeeper/lkactor/sequencer"
)

// Defaults for [Config] and [Cluster].
const (
	DefaultMember           = "a"
	DefaultTimeout          = time.Second
	DefaultHistoryFileBytes = 16 << 20
	DefaultHistoryMaxBytes  = 1 << 30
)

// minTimeout is the lowest valid Cluster.Timeout.
const minTimeout = 20 * time.Millisecond

// Config configures a [Journal]. The zero value is a single server that opens no port.
type Config struct {
	// Member is this member's name. It cannot change once the directory exists. The default is
	// [DefaultMember].
	Member string
	// Cluster configures replication. It is nil for a single server.
	Cluster *Cluster
	// NoHistory switches off the history. Otherwise the journal records its events in the
	// subdirectory "history", for lkactor jobs and explain. The files may be deleted at any time. If
	// they cannot be written, the engine continues, and the history has a gap.
	NoHistory bool
	// HistoryFileBytes is the size at which a new history file begins. It is capped at half of
	// HistoryMaxBytes. Each file starts with the existing leases and requests, and grows to at least
	// twice that size.
	HistoryFileBytes int64
	// HistoryMaxBytes is the total size above which the oldest history files are deleted. Finished
	// files count with their compressed size. Files are also deleted if the disk has less than
	// 512 MiB or a quarter of its size free, whichever is less. Even then, the newest files stay, up
	// to twice HistoryFileBytes. Only Linux, macOS and FreeBSD check the free space, so Windows does
	// not delete files to keep disk space free.
	HistoryMaxBytes int64
	// Skip lists log entries that are not applied because they make the engine panic. It must be
	// the same on all members. Clear it after a [Restore], which begins a new log.
	Skip []Skip

	// Tests use these to control the disk; see store.Options and node.Config.
	disk          func(write func() error) error
	snapshotBytes func() int
	// Tests use this to make a member report a wrong time to the others.
	clockOffset time.Duration
	// Tests use this to see the entries that are applied.
	intercept func(node.StateMachine) node.StateMachine
}

// A Skip identifies a log entry for [Config.Skip]. The error of an engine that failed to apply an
// entry contains both numbers.
type Skip struct {
	Index    uint64
	Checksum uint32
}

// String returns the entry's name as it appears in errors, with the checksum in hexadecimal.
func (s Skip) String() string { return sequencer.EntryID(s).String() }

func entryIDs(skips []Skip) (ids []sequencer.EntryID) {
	for _, s := range skips {
		ids = append(ids, sequencer.EntryID(s))
	}
	return ids
}

// Cluster configures how members find and authenticate each other.
type Cluster struct {
	// Members maps names to addresses (host:port). Give every member the full list. It must be the
	// same on all of them when the cluster first starts; after that the log defines the membership.
	// If the directory holds a one-member cluster, as it does after [Restore], the member serves
	// once the other listed members have confirmed that they hold no other cluster.
	Members map[string]string
	// Listen is the address (host:port) to bind. The default is this member's address in Members,
	// which is the one that the others dial. If that has a DNS name, the default is its port on all
	// interfaces, so that the member can start while the DNS is down.
	Listen string
	// Join makes a member with an empty directory wait for [Journal.AddMember] instead of starting
	// a new cluster. Members then needs only this member's address.
	Join bool
	// TLS enables mutual TLS between members. Each needs a certificate that is valid for its
	// address and has its name as the common name. RootCAs is required, must sign only members, and
	// is the default for ClientCAs. The function is called for each new connection, possibly
	// concurrently, so certificates can be rotated. [LoadTLS] returns such a function. If TLS is
	// nil, only loopback addresses are allowed.
	TLS func() *tls.Config
	// AllAccounts lets every account on this machine act as a member if TLS is nil. By default, the
	// members' port admits only this process's account and root. Only Linux can tell accounts apart.
	// Elsewhere the port always admits all of them, and the member logs a warning when it starts.
	AllAccounts bool
	// Timeout is how long followers wait for a silent leader before they start an election; each
	// waits a random time of up to twice as long. A leader is silent while it syncs its log, so a
	// sync must take less time than this. It must be at least 20 ms.
	Timeout time.Duration

	// Tests use these to control the connections, and Raft's messages.
	network   peer.Network
	intercept func(node.Network) node.Network
}

// withDefaults returns a validated copy of config with the defaults filled in. It copies the
// strings too, because the caller may reuse their memory.
func (config Config) withDefaults() (Config, error) {
	config.Member = cmp.Or(strings.Clone(config.Member), DefaultMember)
	config.HistoryMaxBytes = cmp.Or(config.HistoryMaxBytes, DefaultHistoryMaxBytes)
	config.HistoryFileBytes = cmp.Or(config.HistoryFileBytes, DefaultHistoryFileBytes)
	config.HistoryFileBytes = min(config.HistoryFileBytes, config.HistoryMaxBytes/2)
	if config.Cluster == nil {
		return config, nil
	}

	c := *config.Cluster
	c.Members = make(map[string]string, len(c.Members))
	for name, address := range config.Cluster.Members {
		c.Members[strings.Clone(name)] = strings.Clone(address)
	}
	c.Listen = cmp.Or(strings.Clone(c.Listen), defaultListen(c.Members[config.Member]))
	c.Timeout = cmp.Or(c.Timeout, DefaultTimeout)
	if c.network == nil {
		c.network = peer.TCP{}
	}
	config.Cluster = &c
	return config, c.validate(config.Member)
}

// defaultListen returns the address to bind for a member's address; see Cluster.Listen.
func defaultListen(address string) string {
	host, port, _ := net.SplitHostPort(address) // validate reports a malformed address
	if _, err := netip.ParseAddr(host); err == nil || host == "localhost" {
		return address
	}
	return net.JoinHostPort("", port)
}

// checkDirectory returns an error if a member with this Config must not start on a directory.
func (config Config) checkDirectory(dir string, c *store.Contents) error {
	id := c.Identity
	if id.ID != 0 && id.Name != config.Member {
		return fmt.Errorf("%s belongs to member %q, not %q; set Config.Member or choose another directory",
			dir, id.Name, config.Member)
	}
	if config.Cluster == nil && c.HasCluster() && !c.IsAlone() {
		return fmt.Errorf("%s belongs to a member of a cluster; set Config.Cluster", dir)
	}
	listsOnlyItself := config.Cluster != nil && len(config.Cluster.Members) == 1 && !config.Cluster.Join
	if listsOnlyItself && !c.HasCluster() {
		return fmt.Errorf("%s: %w", dir, errEmptyAndAlone)
	}
	return nil
}

func (c *Cluster) validate(self string) error {
	if c.Members[self] == "" {
		return fmt.Errorf("Cluster.Members has no address for %q, which is this member", self)
	}
	if c.Timeout < minTimeout {
		return fmt.Errorf("Cluster.Timeout is %v, but must be at least %v", c.Timeout, minTimeout)
	}
	if c.TLS != nil {
		if err := checkTLS(c.TLS(), self); err != nil {
			return err
		}
	}

	byAddress := make(map[string]string)
	for _, name := range slices.Sorted(maps.Keys(c.Members)) {
		address := c.Members[name]
		if err := c.checkAddress(address); err != nil {
			return fmt.Errorf("member %q: %w", name, err)
		}
		if other := byAddress[address]; other != "" {
			return fmt.Errorf("members %q and %q have the same address %s", other, name, address)
		}
		byAddress[address] = name
	}
	if err := c.checkExposure(c.Listen); err != nil {
		return fmt.Errorf("Cluster.Listen: %w", err)
	}
	return nil
}

func checkTLS(config *tls.Config, self string) error {
	if config.RootCAs == nil {
		return errors.New("Cluster.TLS.RootCAs must be set, " +
			"or any publicly issued certificate would pass as a member's")
	}
	for _, cert := range config.Certificates {
		if cert.Leaf != nil && cert.Leaf.Subject.CommonName != self {
			return fmt.Errorf("Cluster.TLS has the certificate of member %q, but this is member %q; "+
				"give each member its own", cert.Leaf.Subject.CommonName, self)
		}
	}
	return nil
}

func (c *Cluster) checkAddress(address string) error {
	host, port, err := net.SplitHostPort(address)
	hasHost := host != "" && !net.ParseIP(host).IsUnspecified()
	hasPort := port != "" && port != "0"
	if err != nil || !hasHost || !hasPort {
		return fmt.Errorf("invalid address %q: want a host:port that other members can reach", address)
	}
	return c.checkExposure(address)
}

// checkExposure returns an error if other machines could use address without authentication.
func (c *Cluster) checkExposure(address string) error {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return err
	}
	isLoopback := host == "localhost" || net.ParseIP(host).IsLoopback()
	if c.TLS == nil && !isLoopback {
		return fmt.Errorf("%s is beyond loopback; set Cluster.TLS, because this port controls every lock", address)
	}
	return nil
}
