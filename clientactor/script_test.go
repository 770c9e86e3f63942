package clientactor

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

var (
	events = map[string]lease.EventType{
		"queued":    lease.EventQueued,
		"granted":   lease.EventGranted,
		"revoked":   lease.EventRevoked,
		"ended":     lease.EventLeaseEnded,
		"withdrawn": lease.EventWithdrawn,
		"deadlock":  lease.EventDeadlock,
		"closed":    lease.EventClientEnded,
	}
	statuses = []string{
		"none", "GRANTED", "QUEUED", "LOCKED", "ALREADY_HELD", "DEADLOCK", "CANCELED", "ENDED", "REPLACED", "DONE",
	}
	causes = map[string]lease.Cause{"replaced": lease.CauseReplaced, "done": lease.CauseDone, "moved": lease.CauseMoved}
)

// TestScripts runs each block in testdata on a new client. A "plain" block uses a plain client, and
// a "session" block uses a session with a TTL of 100. An input line is a command or event, followed
// by a seq, locks, a cause or "shared". Line n runs at time n, and its output is the verdict and
// the resulting state.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			var c ClientState
			if d.Cmd == "session" {
				handle[*Response](t, &c, &Load{Session: &SessionState{TTL: 100, Deadline: 100}})
			}
			var out []string
			for line := range strings.Lines(d.Input) {
				now := lease.Instant(len(out) + 1)
				command := parse(t, strings.Fields(line), now)
				verdict := handle[*Response](t, &c, command).Verdict
				out = append(out, verdict.String()+":"+describe(t, &c))
			}
			return strings.Join(out, "\n")
		})
	})
}

func parse(t *testing.T, fields []string, now lease.Instant) any {
	args := Acquire{Now: now}
	var cause lease.Cause
	var lock string
	for _, arg := range fields[1:] {
		if seq, err := strconv.ParseUint(arg, 10, 64); err == nil {
			args.Seq = seq
		} else if arg == "shared" {
			args.Claims[0].Mode = lease.Shared
		} else if causes[arg] != 0 {
			cause = causes[arg]
		} else {
			lock = arg
			args.Claims = append(args.Claims, lease.Claim{Lock: lock})
		}
	}
	switch fields[0] {
	case "check":
		return &CheckBusy{Lock: lock}
	case "keepalive":
		return &KeepAlive{Now: now}
	case "acquire":
		return &args
	case "refuse":
		return &Refuse{Lock: lock}
	case "cancel":
		return &Cancel{Seq: args.Seq}
	}
	eventType, ok := events[fields[0]]
	if !ok {
		t.Fatalf("invalid line %q", fields)
	}
	notify := event(eventType, lock)
	notify.Event.Cause = cause
	notify.Event.Revoked = eventType == lease.EventRevoked
	notify.Event.Detail = &lease.EventDetail{Deadlock: new(lease.Deadlock)}
	return notify
}

func describe(t *testing.T, c *ClientState) (out string) {
	summary := handle[*Response](t, c, &CheckBusy{}).Summary
	if !summary.InUse() {
		return " idle"
	}
	if s := summary.Session; s != nil {
		out = fmt.Sprintf(" seq=%d %s deadline=%d", s.Last.Seq, statuses[s.Last.Status], s.Deadline)
	}
	for _, l := range handle[[]lease.Entry](t, c, &ListLeases{Limit: math.MaxInt}) {
		out += " holds=" + l.Lock
		if l.Revoked {
			out += "(revoked)"
		}
	}
	if summary.Waiting != "" {
		out += " awaits=" + summary.Waiting
	}
	return out
}
