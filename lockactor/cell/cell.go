// Package cell is the part of the engine that implements the fenced key-value store of one scope as
// a plain value. A scope is the data that one lock protects, and its store rejects a write whose
// token is below one that it has accepted (F1, F2). The package is plumbing, with no compatibility
// promise.
//
// The engine's locks and fence.Memory both use it, so they compare tokens in the same way.
package cell

import (
	"maps"
	"strings"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// A Cell holds the values and the highest accepted token of one scope. The zero value is empty and
// accepts any token. Assigning a Cell moves it: only one of the two may be used afterwards. A Cell
// is not safe for concurrent use.
type Cell struct {
	accepted lease.Token
	values   map[string]string
	bytes    int // of the keys and values
	deletes  int // since values was allocated
}

// New returns a Cell with the given highest accepted token and a copy of values, which may be nil.
func New(accepted lease.Token, values map[string]string) Cell {
	c := Cell{accepted: accepted, values: maps.Clone(values)}
	for key, value := range values {
		c.bytes += len(key) + len(value)
	}
	return c
}

// Clone returns an independent copy of c.
func (c *Cell) Clone() Cell {
	return Cell{accepted: c.accepted, values: c.Values(), bytes: c.bytes}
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
	c.bytes += len(key) + len(value) - c.size(key)
	// Copy the strings, which may point into a large buffer. The key needs a copy even if it
	// exists, because a map assignment replaces the stored key.
	c.values[strings.Clone(key)] = strings.Clone(value)
	return true
}

// Delete removes the value under key, if any. It is fenced like Write, so that a stalled holder
// cannot delete what its successor wrote (N12).
func (c *Cell) Delete(key string, token lease.Token) bool {
	if token < c.accepted {
		return false
	}
	c.accepted = token
	c.bytes -= c.size(key)
	delete(c.values, key)

	// A Go map never shrinks, so replace it once it may be mostly empty.
	c.deletes++
	if c.deletes > len(c.values) {
		c.values = maps.Collect(maps.All(c.values))
		c.deletes = 0
	}
	return true
}

// size returns what key contributes to c.bytes.
func (c *Cell) size(key string) int {
	if value, ok := c.values[key]; ok {
		return len(key) + len(value)
	}
	return 0
}

// Raise makes c reject all tokens below floor (E4).
func (c *Cell) Raise(floor lease.Token) { c.accepted = max(c.accepted, floor) }

// Read returns the value under key and reports whether there is one (F2).
func (c *Cell) Read(key string) (value string, ok bool) {
	value, ok = c.values[key]
	return value, ok
}

// Accepted returns the highest accepted token, or 0.
func (c *Cell) Accepted() lease.Token { return c.accepted }

// Values returns a copy of the values.
func (c *Cell) Values() map[string]string { return maps.Clone(c.values) }

// Len returns the number of values.
func (c *Cell) Len() int { return len(c.values) }

// Bytes returns the total length of the keys and values.
func (c *Cell) Bytes() int { return c.bytes }
