package unsupported

import (
	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/internal/hooks"
	"github.com/leasekeeper/lkactor/actors/internal/logtest"
	"github.com/leasekeeper/lkactor/actors/internal/opaque"
	"github.com/leasekeeper/lkactor/sequencer"
)

// Transport returns the transport of [actors.Engine.Client], so that a test can wrap it or send
// requests of its own.
func Transport(engine *actors.Engine) client.Transport { return opaque.Open(engine) }

// Journal returns the methods of journal that an engine calls.
func Journal(journal actors.Journal) sequencer.Journal { return opaque.Open(journal) }

// CheckFileLimit returns an error if the process has too few file descriptors for the connections
// of users with these quotas, one for each user. The program must link package server.
func CheckFileLimit(quotas []actors.Quota) error {
	return hooks.CheckFileLimit.(func([]actors.Quota) error)(quotas)
}

// Quotas returns the quota of each user in file, which is an *authfile.File.
func Quotas(file opaque.Carrier[[]actors.Quota]) []actors.Quota { return opaque.Open(file) }

// A LogBuffer collects output in a test. It is safe for concurrent use.
type LogBuffer = logtest.Buffer
