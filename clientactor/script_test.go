package clientactor

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

var (
	ops    = map[string]Op{"check": CheckBusy, "keepalive": KeepAlive, "acquire": Acquire, "cancel": Cancel}
	events = map[string]lease.EventType{
		"queued": lease.EventQueued, "granted": lease.EventGranted, "revoked": lease.EventRevoked,
		"ended": lease.EventLeaseEnded, "withdrawn": lease.EventWithdrawn, "deadlock": lease.EventDeadlock,
		"closed": lease.EventClientEnded,
	}
	verdicts = []string{"accepted", "busy", "retry", "stale", "mismatch"}
	statuses = []string{"none", "GRANTED", "QUEUED", "LOCKED", "ALREADY_HELD", "DEADLOCK", "CANCELED", "ENDED"}
)

// TestScripts runs each block in testdata on a new client. A "plain" block uses a plain client, and
// a "session" block uses a session with a TTL of 100. An input line is a command or event, followed
// by a seq, a lock or "shared". Line n runs at time n, and its output is the verdict and the
// resulting state.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			var c Client
			if d.Cmd == "session" {
				c = NewSession(Session{TTL: 100, Deadline: 100})
			}
			var out []string
			for line := range strings.Lines(d.Input) {
				cmd := parse(t, strings.Fields(line))
				cmd.Now = lease.Instant(len(out) + 1)
				out = append(out, verdicts[c.Handle(cmd)]+":"+describe(&c))
			}
			return strings.Join(out, "\n")
		})
	})
}

func parse(t *testing.T, fields []string) *Command {
	cmd := &Command{Op: ops[fields[0]]}
	for _, arg := range fields[1:] {
		if seq, err := strconv.ParseUint(arg, 10, 64); err == nil {
			cmd.Seq = seq
		} else if arg == "shared" {
			cmd.Options.Mode = lease.Shared
		} else {
			cmd.Lock = arg
		}
	}
	if e := events[fields[0]]; e != 0 {
		cmd.Op, cmd.Event = Notify, &lease.Event{
			Type:   e,
			Lease:  lease.Lease{Lock: cmd.Lock, Token: 1, Revoked: e == lease.EventRevoked},
			Detail: &lease.EventDetail{Deadlock: new(lease.Deadlock)},
		}
	}
	if cmd.Op == 0 {
		t.Fatalf("invalid line %q", fields)
	}
	return cmd
}

func describe(c *Client) (out string) {
	if !c.InUse() {
		return " idle"
	}
	if s := c.Session(); s != nil {
		out = fmt.Sprintf(" seq=%d %s deadline=%d", s.Last.Seq, statuses[s.Last.Status], s.Deadline)
	}
	for _, l := range c.Leases() {
		if out += " holds=" + l.Lock; l.Revoked {
			out += "(revoked)"
		}
	}
	if c.Waiting() != "" {
		out += " awaits=" + c.Waiting()
	}
	return out
}
