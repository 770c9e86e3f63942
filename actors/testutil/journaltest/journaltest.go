// Package journaltest supports lkactor's own tests by letting them replace an engine's journal. The
// package is plumbing, with no compatibility promise.
package journaltest

import "github.com/leasekeeper/lkactor/sequencer"

// A Journal implements actors.Journal.
type Journal struct{ backend sequencer.Journal }

// Wrap returns a Journal with the given backend.
func Wrap(backend sequencer.Journal) Journal { return Journal{backend} }

// Backend returns the argument of [Wrap].
func (j Journal) Backend() sequencer.Journal { return j.backend }
