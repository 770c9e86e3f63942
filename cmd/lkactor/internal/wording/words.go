package wording

import (
	"fmt"
	"strings"

	"github.com/leasekeeper/lkactor/actors/story"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// name shows a name in a sentence.
func name(text string) string { return escape.Quoted(text) }

// Many writes a count with its noun, which has its plural by an s.
func Many[N ~int | ~int64 | ~uint64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Place writes where in a log an operation stands: #7, or #7.3 for the third run of a
// repeat.
func Place(p story.Place) string {
	if p.Run > 0 {
		return fmt.Sprintf("#%d.%d", p.Operation, p.Run)
	}
	return fmt.Sprintf("#%d", p.Operation)
}

// Lease describes a claim that is a lease: "etl-a (token 1 until 30)".
func (c *Clock) Lease(held *story.Claim) string {
	return fmt.Sprintf("%s (%stoken %d until %s)", name(held.Client), shared(held.Mode), held.Token, c.Short(held.Until))
}

// Claim describes what a client has of a lock, the lock named.
func (c *Clock) Claim(claim *story.Claim) string {
	if claim.Holds() {
		return fmt.Sprintf("holds %s under %stoken %d until %s (%s)", name(claim.Lock), shared(claim.Mode), claim.Token, c.Short(claim.Until), Place(claim.Asked))
	}
	return fmt.Sprintf("has waited for %s since %s (%s)", name(claim.Lock), c.Short(claim.Since), Place(claim.Asked))
}

// Ending describes how a claim ended: "token 1 of etl-a lapsed at 30".
func (c *Clock) Ending(e *story.Ending) string {
	at := "at " + c.Short(e.At)
	if e.Reason != lease.CauseExpired && e.Reason != lease.CauseSessionExpired {
		at += fmt.Sprintf(" (%s)", Place(e.By))
	}
	return ended(e.Client, e.Token, e.Reason, "an operator", at)
}

// ended says how what a client had of a lock ended, and when or after what time. The token is zero of a request.
func ended(client string, token lease.Token, reason lease.Cause, operator, when string) string {
	who, what := name(client), fmt.Sprintf("token %d", token)
	if token == 0 {
		what = "the place in the queue"
	}
	switch reason {
	case lease.CauseExpired:
		return fmt.Sprintf("%s of %s lapsed %s", what, who, when)
	case lease.CauseSessionExpired:
		return fmt.Sprintf("%s of %s expired with its session %s", what, who, when)
	case lease.CauseDeadlockVictim:
		return fmt.Sprintf("%s lost %s %s, aborted in a deadlock", who, what, when)
	case lease.CauseRevoked:
		return fmt.Sprintf("%s revoked %s of %s %s", operator, what, who, when)
	case lease.CauseSessionClosed:
		return fmt.Sprintf("%s of %s ended with its session %s", what, who, when)
	}
	if token == 0 {
		return fmt.Sprintf("%s left the queue %s", who, when)
	}
	return fmt.Sprintf("%s released %s %s", who, what, when)
}

// shared marks what is not exclusive, which is the default.
func shared(m lease.Mode) string {
	if m == lease.Shared {
		return "shared "
	}
	return ""
}

// owner says whose token it is, where that is known.
func owner(client string) string {
	if client == "" {
		return ""
	}
	return " of " + name(client)
}

// mostAnswer is how many bytes of an answer are shown.
const mostAnswer = 400

// Answer shows a JSON text on one line: with what cannot be seen escaped, and cut where it is very long.
func Answer(text string) string {
	cut := ""
	if len(text) > mostAnswer {
		cut = fmt.Sprintf("... (%d bytes)", len(text))
		text = strings.ToValidUTF8(text[:mostAnswer], "")
	}
	text = strings.NewReplacer("\n", " ", "\r", " ", "\t", " ").Replace(text)
	return string(escape.JSON(nil, []byte(text))) + cut
}

// most is how many of a list are named in a sentence.
const most = 3

// listed joins the first of a list, and says how many more there are of count.
func listed(items []string, count int) string {
	if len(items) > most {
		items = items[:most]
	}
	text := joined(items)
	if more := count - len(items); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

func joined(items []string) string { return strings.Join(items, ", ") }
