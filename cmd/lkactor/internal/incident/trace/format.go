package trace

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file formats the parts that the sentences of all kinds of events share.

// maxValue is the number of bytes of a result or argument that a sentence shows.
const maxValue = 400

func describeSession(c *lease.ClientInfo) string {
	var text strings.Builder
	fmt.Fprintf(&text, "session %s opened", escape.Quoted(c.Name))
	if c.User != "" {
		text.WriteString(" by user " + escape.Quoted(c.User))
	}
	for _, key := range slices.Sorted(maps.Keys(c.Metadata)) {
		fmt.Fprintf(&text, ", %s=%s", escape.Terminal(key), escape.Terminal(c.Metadata[key]))
	}
	return text.String()
}

// describeOptions returns the slot or mode, and the arguments of --latest and --once in
// parentheses, or "" for the defaults.
func (e *Event) describeOptions() string {
	var options []string
	if e.Slot != nil {
		options = append(options, fmt.Sprintf("slot %d", *e.Slot))
	} else if e.Shared {
		options = append(options, "shared")
	}
	if e.Latest != 0 {
		options = append(options, fmt.Sprintf("version %d", e.Latest))
	}
	if e.Once != "" {
		options = append(options, "value "+escape.Terminal(e.Once))
	}
	if options == nil {
		return ""
	}
	return " (" + strings.Join(options, ", ") + ")"
}

// format formats t for the text of e, omitting the date if it is the date of e.
func (e *Event) format(t Time) string {
	if t.IsWall() && t.Wall.Format(time.DateOnly) == e.At.Wall.Format(time.DateOnly) {
		return t.Wall.Format("15:04:05.999")
	}
	return t.String()
}

// since formats the time that passed between start and e.
func (e *Event) since(start Time) string {
	if e.At.IsWall() {
		return max(0, e.At.Wall.Sub(start.Wall)).String() // a new leader's clock may be behind
	}
	return fmt.Sprintf("%ds", uint64(e.At.Instant-start.Instant)) // timestamps may be 2^63 apart
}

// Excerpt returns the start of an untrusted text as one printable line.
func Excerpt(text string) string {
	if len(text) > maxValue {
		text = strings.ToValidUTF8(text[:maxValue], "") + "..."
	}
	oneLine := strings.Join(strings.Fields(text), " ")
	return escape.Message(oneLine)
}

// describeClient returns a quoted name, and the host if it is known.
func describeClient(c *lease.ClientInfo) string {
	if host := c.Metadata[pb.MetadataHost]; host != "" {
		return escape.Quoted(c.Name) + " on " + escape.Terminal(host)
	}
	return escape.Quoted(c.Name)
}

// describeOwner is like describeClient, and adds the session's user and reason if it has them.
func describeOwner(c *lease.ClientInfo) string {
	info := &pb.SessionInfo{User: c.User, Metadata: c.Metadata}
	purpose := info.Purpose()
	if purpose == "" && c.User != "" {
		purpose = fmt.Sprintf("user %q", c.User)
	}
	if purpose == "" {
		return describeClient(c)
	}
	return describeClient(c) + " (" + escape.Message(purpose) + ")"
}
