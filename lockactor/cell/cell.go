// Package cell implements the fenced key-value store of one scope as a plain value (F1, F2).
//
// The engine's locks and fence.Memory both use it, so they compare tokens in the same way.
package cell

import (
	"maps"
	"strings"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// A Cell holds the values and the highest accepted token of one scope. The zero value is empty and
// accepts any token. A Cell is not safe for concurrent use.
type Cell struct {
	accepted lease.Token
	values   map[string]string
	deletes  int // since values was allocated
}

// New returns a Cell with the given contents. It takes ownership of values, which may be nil.
func New(accepted lease.Token, values map[string]string) Cell {
	return Cell{accepted: accepted, values: values}
}

// Write stores value under key and records token. If a higher token has been accepted, it changes
// nothing and returns false (F1).
func (c *Cell) Write(key, value string, token lease.Token) bool {
	if token < c.accepted {
		return false
	}
	c.accepted = token
	if c.values == nil {
		c.values = make(map[string]string)
	}
	// Copy the strings, which may point into a large buffer. The key needs a copy even if it
	// exists, because a map assignment replaces the stored key.
	c.values[strings.Clone(key)] = strings.Clone(value)
	return true
}

// Delete removes the value under key, if any. It is fenced like Write (N12).
func (c *Cell) Delete(key string, token lease.Token) bool {
	if token < c.accepted {
		return false
	}
	c.accepted = token
	delete(c.values, key)
	// A Go map never shrinks, so replace it once it may be mostly empty.
	if c.deletes++; c.deletes > len(c.values) {
		c.values, c.deletes = maps.Collect(maps.All(c.values)), 0
	}
	return true
}

// Read returns the value under key and reports whether there is one (F2).
func (c *Cell) Read(key string) (value string, ok bool) {
	value, ok = c.values[key]
	return value, ok
}

// Contents returns the highest accepted token, or 0, and the values. The caller must not modify the
// map.
func (c *Cell) Contents() (accepted lease.Token, values map[string]string) {
	return c.accepted, c.values
}
