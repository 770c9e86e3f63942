package durable

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/leasekeeper/lkactor/actors/durable/internal/files"
)

// formatVersion is the version of the data directory, of backups and of the protocol between
// members.
const formatVersion = 2

// checkFormat returns an error unless this program supports the format. The caller adds the file or
// the member that uses it.
func checkFormat(version uint32) error {
	if version == 0 {
		return errors.New("the format version is missing")
	}
	if version != formatVersion {
		return fmt.Errorf("unsupported format %[1]d: this lkactor supports only format %[2]d; "+
			"use a release that supports format %[1]d", version, formatVersion)
	}
	return nil
}

// A memberIdentity is the content of identityFile.
type memberIdentity struct {
	Format uint32 `json:"lkactor_member"`
	Name   string `json:"name"`
	// ID is the name plus a random suffix that is chosen when the directory is created. A member
	// that loses its disk gets a new ID, so Raft never credits it with the votes and entries that
	// it has forgotten.
	ID raft.ServerID `json:"id"`
	// Cluster is uuid.Nil until the member has discovered its peers or has been added.
	Cluster uuid.UUID `json:"cluster"`
	// Initial lists the members that bootstrap the cluster. It is empty if this member was added
	// later.
	Initial []raft.Server `json:"initial,omitempty"`
}

func (id *memberIdentity) hasCluster() bool { return id.Cluster != uuid.Nil }

// beganWithSnapshot reports whether the directory was restored, so that without a snapshot it is
// not new but corrupt. Only a restore gives an initial member a random cluster ID.
func (id *memberIdentity) beganWithSnapshot() bool {
	const randomUUID = 4
	return len(id.Initial) == 1 && id.Cluster.Version() == randomUUID
}

func newIdentity(name string) *memberIdentity {
	suffix := make([]byte, 8)
	_, _ = rand.Read(suffix) // never fails
	id := raft.ServerID(name + "/" + hex.EncodeToString(suffix))
	return &memberIdentity{Format: formatVersion, Name: name, ID: id}
}

// memberName returns the name in a member's ID, or "" if the ID is empty.
func memberName(id raft.ServerID) string {
	slash := strings.LastIndexByte(string(id), '/')
	if slash < 0 {
		return ""
	}
	return string(id[:slash])
}

// Member returns this member's name.
func (j *Journal) Member() string { return j.options.Member }

// ClusterID returns the ID that the members of one cluster share, or "" if this member has not
// joined a cluster. A single server has one too, and a restore creates a new one.
func (j *Journal) ClusterID() string {
	if !j.hasJoined() {
		return ""
	}
	return j.self.Cluster.String() // final once Raft has started, so it needs no lock
}

func (j *Journal) identity() memberIdentity {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.self
}

// readIdentity returns the identity stored in dir, or nil if dir is unused or does not exist.
func readIdentity(dir string) (*memberIdentity, error) {
	path := filepath.Join(dir, identityFile)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, checkUnused(dir)
	}
	if err != nil {
		return nil, err
	}

	self := new(memberIdentity)
	err = decodeChecked(data, self)
	// Another format may have fields that this one does not know.
	isOtherFormat := self.Format != 0 && self.Format != formatVersion
	if err != nil && !isOtherFormat {
		return nil, fmt.Errorf("%s: %w: %w", path, ErrCorrupt, err)
	}
	if err := checkFormat(self.Format); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if _, err := os.Stat(filepath.Join(dir, logFile)); err != nil {
		return nil, fmt.Errorf("%s: %w: the log is missing: %w", dir, ErrCorrupt, err)
	}
	return self, nil
}

// checkUnused returns an error if dir contains anything other than the leftovers of an interrupted
// first start.
func checkUnused(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	leftovers := []string{logFile, logFile + ".new", pidFile, identityFile + ".new", "lost+found"}
	for _, e := range entries {
		if !slices.Contains(leftovers, e.Name()) {
			return fmt.Errorf("%s contains %s but no %s; choose an empty directory", dir, e.Name(), identityFile)
		}
	}
	return err
}

func (id *memberIdentity) write(dir string) error {
	data, err := json.Marshal(id)
	if err != nil {
		return err
	}
	return files.Replace(filepath.Join(dir, identityFile), addChecksum(data))
}
