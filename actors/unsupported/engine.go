package unsupported

import (
	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/internal/opaque"
	"github.com/leasekeeper/lkactor/sequencer"
)

// Transport returns the transport of [actors.Engine.Client], so that a test can wrap it or send
// requests of its own.
func Transport(engine *actors.Engine) client.Transport { return opaque.Open(engine) }

// Journal returns the methods of journal that an engine calls.
func Journal(journal actors.Journal) sequencer.Journal { return opaque.Open(journal) }
