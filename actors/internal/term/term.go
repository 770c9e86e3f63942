// Package term is the part of actors.Lead that the engine's clients share with it.
package term

import "sync"

// A Term is the time in which one replica leads, and has an engine.
type Term struct {
	// Lost returns an error that matches client.ErrLeadLost once another replica may lead.
	Lost func() error
	// Working counts the jobs whose work is running. The lead must not pass on before they end.
	Working sync.WaitGroup
}
