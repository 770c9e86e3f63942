package durable

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"
)

// Defaults for [Options] and [Cluster].
const (
	DefaultMember           = "a"
	DefaultTimeout          = 500 * time.Millisecond
	DefaultHistoryFileBytes = 64 << 20
	DefaultHistoryMaxBytes  = 1 << 30
)

const (
	// minTimeout is the lowest valid Cluster.Timeout.
	minTimeout = 20 * time.Millisecond
	// minWriteTimeout is the lowest default for Cluster.WriteTimeout.
	minWriteTimeout = time.Second
	// minSnapshotBytes is how much the log grows between snapshots of a small state. The log holds
	// two such intervals. It is memory-mapped, so its size adds to the resident memory.
	minSnapshotBytes = 8 << 20
	// maxSnapshotBytes is how much the log grows between snapshots of a large state.
	maxSnapshotBytes = 64 << 20
)

// Options configures a [Journal]. The zero value is a single server that opens no port.
type Options struct {
	// Member is this member's name. It cannot change once the directory exists.
	Member string
	// Cluster configures replication. It is nil for a single server.
	Cluster *Cluster
	// History records every command in the subdirectory "history", for lkactor replay and explain
	// (E3). The files may be deleted at any time. If they cannot be written, the engine continues,
	// and the history has a gap.
	History bool
	// HistoryFileBytes is the size at which a new history file begins. It is capped at half of
	// HistoryMaxBytes. Each file starts with a snapshot. If twice the size of that snapshot exceeds
	// HistoryFileBytes, the file grows to that size instead.
	HistoryFileBytes int64
	// HistoryMaxBytes is the total size above which the oldest history files are deleted. Finished
	// files count with their compressed size. Files are also deleted if the disk has less than
	// 512 MiB or a quarter of its size free, whichever is less.
	HistoryMaxBytes int64
	// Skip lists log entries that are not applied because they make the engine panic. It must be
	// the same on all members.
	Skip []Skip
	// Fatal ends the process after a storage failure from which Raft cannot shut down cleanly: one
	// that occurs while Raft is reading an entry or storing its term. Other storage failures only
	// stop the engine. Fatal may be called concurrently and must not return. The default prints the
	// error and exits with status 1.
	Fatal func(error)

	// Tests use these to control the disk.
	beforeWrite   func() error
	beforeTask    func(task)
	snapshotBytes int
}

// Cluster configures how members find and authenticate each other.
type Cluster struct {
	// Members maps names to addresses (host:port). Give every member the full list. It must be the
	// same on all of them when the cluster first starts; after that the log defines the membership.
	// If the directory holds a one-member cluster, as it does after [Restore], the member serves
	// once the other listed members have confirmed that they hold no other cluster.
	Members map[string]string
	// Listen is the address (host:port) to bind. The default is this member's address in Members,
	// which is the one that the others dial.
	Listen string
	// Join makes a member with an empty directory wait for [Journal.AddMember] instead of starting
	// a new cluster. Members then needs only this member's address.
	Join bool
	// TLS enables mutual TLS between members. Each needs a certificate that is valid for its
	// address and has its name as the common name. RootCAs is required, must sign only members, and
	// is the default for ClientCAs. The function is called for each new connection, possibly
	// concurrently, so certificates can be rotated. If TLS is nil, only loopback addresses are
	// allowed.
	TLS func() *tls.Config
	// Timeout is how long followers wait for a silent leader before they start an election. It must
	// be at least 20 ms.
	Timeout time.Duration
	// WriteTimeout is how long a leader may take to write, replicate and apply an entry. After that
	// it is not ready, and must step down if a majority of the members is faster. The default is
	// twice Timeout, but at least one second.
	WriteTimeout time.Duration

	network network
}

// withDefaults returns a validated copy of o with the defaults filled in.
func (o Options) withDefaults() (Options, error) {
	o.Member = cmp.Or(o.Member, DefaultMember)
	o.HistoryMaxBytes = cmp.Or(o.HistoryMaxBytes, DefaultHistoryMaxBytes)
	o.HistoryFileBytes = cmp.Or(o.HistoryFileBytes, DefaultHistoryFileBytes)
	o.HistoryFileBytes = min(o.HistoryFileBytes, o.HistoryMaxBytes/2)
	if o.Fatal == nil {
		o.Fatal = exitProcess
	}
	if o.Cluster == nil {
		return o, nil
	}

	c := *o.Cluster
	c.Listen = cmp.Or(c.Listen, c.Members[o.Member])
	c.Timeout = cmp.Or(c.Timeout, DefaultTimeout)
	c.WriteTimeout = cmp.Or(c.WriteTimeout, max(2*c.Timeout, minWriteTimeout))
	if c.network == nil {
		c.network = tcpNetwork{c.TLS}
	}
	o.Cluster = &c
	return o, c.validate(o.Member)
}

// writeTimeout returns how long a task may take before this member counts as stalled.
func (o Options) writeTimeout() time.Duration {
	if o.Cluster == nil {
		return minWriteTimeout
	}
	return o.Cluster.WriteTimeout
}

func (c *Cluster) validate(self string) error {
	if c.Members[self] == "" {
		return fmt.Errorf("Cluster.Members has no address for %q, which is this member", self)
	}
	if c.Timeout < minTimeout {
		return fmt.Errorf("Cluster.Timeout is %v, but must be at least %v", c.Timeout, minTimeout)
	}
	if c.TLS != nil && c.TLS().RootCAs == nil {
		return errors.New("Cluster.TLS.RootCAs must be set, " +
			"or any publicly issued certificate would pass as a member's")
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
