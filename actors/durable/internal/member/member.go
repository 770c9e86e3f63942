// Package member defines the identity of a member and the table of a cluster's members. It has only
// values, which the other packages of the journal store and exchange.
package member

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"

	"github.com/google/uuid"
)

// Format is the version of the data directory and of the protocol between members.
const Format = 4

// CheckFormat returns an error unless this program supports the format. The caller adds the file or
// the member that uses it.
func CheckFormat(version int) error {
	if version == 0 {
		return errors.New("the format version is missing")
	}
	if version != Format {
		return fmt.Errorf("unsupported format %[1]d: this lkactor supports only format %[2]d; "+
			"use a release that supports format %[1]d", version, Format)
	}
	return nil
}

// A Member is one server of a cluster. The zero value means none.
type Member struct {
	// ID is chosen at random when the data directory is created. A member that loses its disk gets
	// a new ID, so Raft never credits it with the votes and entries that it has forgotten.
	ID   uint64 `json:"id"`
	Name string `json:"name"`
	// Address is the host:port that other members dial. It is empty for a single server.
	Address string `json:"address,omitempty"`
	Voter   bool   `json:"voter,omitempty"`
}

// String returns the name and the ID.
func (m Member) String() string { return fmt.Sprintf("%s/%x", m.Name, m.ID) }

// An Identity says which member of which cluster a data directory belongs to.
type Identity struct {
	Format int    `json:"lkactor_member"`
	Name   string `json:"name"`
	ID     uint64 `json:"id"`
	// Cluster is uuid.Nil until the member has discovered its peers or has been added.
	Cluster uuid.UUID `json:"cluster"`
	// Founders lists the first members of the cluster, by ID. It is empty if this member was added
	// later, or restored from a backup.
	Founders []Member `json:"founders,omitempty"`
}

// NewIdentity returns the identity of a new data directory.
func NewIdentity(name string) Identity {
	// Raft reserves 0 and the highest IDs.
	return Identity{Format: Format, Name: name, ID: 1 + rand.Uint64N(math.MaxInt64)}
}
