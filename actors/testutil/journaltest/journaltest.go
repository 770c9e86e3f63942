// Package journaltest lets the tests of this module give an engine a journal of their own. The
// package is plumbing, with no compatibility promise.
package journaltest

import "github.com/leasekeeper/lkactor/sequencer"

// A Journal implements actors.Journal.
type Journal struct{ backend sequencer.Journal }

// Wrap returns a Journal with the given backend.
func Wrap(backend sequencer.Journal) Journal { return Journal{backend} }

// Backend returns the argument of [Wrap].
func (j Journal) Backend() sequencer.Journal { return j.backend }
