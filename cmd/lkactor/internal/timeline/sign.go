package timeline

import (
	_ "embed"

	"github.com/leasekeeper/lkactor/actors/story"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// Sign is what an event looks like.
type Sign int

// The signs. Leases and waits are bars; the others are drawn on a bar or below the bars of their lane.
const (
	SignLease Sign = iota
	SignWait
	SignRenewed
	SignReleased
	SignLapsed
	SignAborted
	SignOperator
	SignAnswer
	SignFailed
	SignWritten
	SignDeadlock
	SignRefused
	SignDiffers
)

// look is how a sign is drawn and what the legend says of it. The style sheet has a rule for each name.
type look struct {
	Name  string `json:"name"`
	Means string `json:"means"`
	Path  string `json:"path"` // around (0, 0), some ten pixels across, in the language of SVG
}

//go:embed signs.css
var signStyle string

const circle = "M-3 0a3 3 0 1 0 6 0a3 3 0 1 0-6 0Z"

var looks = [...]look{
	SignLease:    {"lease", "holds the lock", "M-8-5H8V5H-8Z"},
	SignWait:     {"wait", "waits", "M-8-3H8V3H-8Z"},
	SignRenewed:  {"renewed", "renewed", "M-2.5-4L2 0L-2.5 4"},
	SignReleased: {"released", "released", circle},
	SignLapsed:   {"lapsed", "lease ran out", "M-8-4.5H0V4.5Z"},
	SignAborted:  {"aborted", "aborted", "M-3.5-3.5L3.5 3.5M3.5-3.5L-3.5 3.5"},
	SignOperator: {"operator", "by an operator", "M0-4L4 0L0 4L-4 0Z"},
	SignAnswer:   {"answer", "read or inspect", "M-1.6 0a1.6 1.6 0 1 0 3.2 0a1.6 1.6 0 1 0-3.2 0Z"},
	SignFailed:   {"failed", "request refused", "M-3-3L3 3M3-3L-3 3"},
	SignWritten:  {"written", "write accepted", "M-4 0L-1 3.5L4.5-4"},
	SignDeadlock: {"deadlock", "deadlock", "M0-6L6 0L0 6L-6 0Z"},
	SignRefused:  {"refused", "late write refused", "M-4.5-4.5L4.5 4.5M4.5-4.5L-4.5 4.5"},
	SignDiffers:  {"differs", "production answered differently", "M-5-2.5H5M-5 2.5H5M3-6L-3 6"},
}

// signOf gives the sign of an event.
func signOf(e *story.Event) Sign {
	switch e.Kind {
	case story.Granted:
		return SignLease
	case story.Queued:
		return SignWait
	case story.Renewed:
		return SignRenewed
	case story.Lapsed, story.Released, story.Withdrawn:
		switch e.Reason {
		case lease.CauseExpired, lease.CauseSessionExpired:
			return SignLapsed
		case lease.CauseDeadlockVictim:
			return SignAborted
		case lease.CauseRevoked:
			return SignOperator
		}
		return SignReleased
	case story.Wrote:
		return SignWritten
	case story.Refused:
		return SignRefused
	case story.Failed:
		return SignFailed
	case story.Deadlock:
		return SignDeadlock
	case story.Differs:
		return SignDiffers
	case story.Revoked:
		if e.Reason == lease.CauseDeadlockVictim {
			return SignAborted
		}
		return SignOperator
	}
	return SignAnswer
}
