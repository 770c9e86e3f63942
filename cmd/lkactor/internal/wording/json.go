package wording

import (
	"github.com/go-json-experiment/json"

	"github.com/leasekeeper/lkactor/actors/story"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// line is an event for machines.
type line struct {
	Event     string         `json:"event"`
	Operation int64          `json:"operation"`
	Run       int64          `json:"run,omitzero"`
	At        *lease.Instant `json:"at"` // null while the clock has not been set
	Lock      string         `json:"lock,omitzero"`
	Client    string         `json:"client,omitzero"` // of a write that of its token's owner
	Token     lease.Token    `json:"token,omitzero"`
	Until     *lease.Instant `json:"until,omitzero"` // expires_at of a lease
	Trouble   bool           `json:"trouble,omitzero"`
	Text      string         `json:"text"`
	Cycle     []string       `json:"cycle,omitempty"` // of a deadlock
}

// JSON gives an event as one JSON object on one line, with what it says to people as its text.
func (c *Clock) JSON(e *story.Event) []byte {
	l := line{
		Event: e.Kind.String(), Operation: e.Operation, Run: e.Run, Lock: e.Lock, Client: e.Client, Token: e.Token, Trouble: e.Trouble(), Text: c.Told(e),
	}
	if e.At > lease.MinInstant {
		l.At = &e.At
	}
	if e.Owner != "" {
		l.Client = e.Owner
	}
	switch e.Kind {
	case story.Granted, story.Renewed, story.Revoked, story.MinHoldStarted:
		if e.Until != lease.Never {
			l.Until = &e.Until
		}
	case story.Deadlock:
		l.Cycle = Cycle(e.Deadlock)
	}
	text, err := json.Marshal(l)
	if err != nil {
		panic(err) // all of it are numbers and valid strings
	}
	return append(escape.JSON(nil, text), '\n')
}
