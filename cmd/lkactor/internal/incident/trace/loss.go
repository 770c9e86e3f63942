package trace

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	// maxLateRequests is the number of late requests that a loss lists.
	maxLateRequests = 5
	// maxLostSessions is the number of ended sessions whose late requests are still recognized.
	maxLostSessions = 10_000
)

// A Loss explains why a session's lease expired or was revoked by force. The log keeps adding what
// happened afterwards, so String is complete only once [Log.Run] has returned.
type Loss struct {
	Cause string `json:"cause"`
	// The remaining exported fields are set for an expiry.
	SessionTTLSeconds float64 `json:"session_ttl_seconds,omitzero"`
	// LastKeepAlive begins the gap in the keepalives that cost the lease. A client that gives a
	// lease up may send more keepalives before it says so.
	LastKeepAlive  Time    `json:"last_keepalive,omitzero"`
	SilenceSeconds float64 `json:"silence_seconds,omitzero"`
	LeaderChanges  []Time  `json:"leader_changes,omitzero"` // around that gap
	// OutageSeconds is set only if an outage of the service caused the expiry.
	OutageSeconds float64 `json:"outage_seconds,omitzero"`

	event     *Event
	forced    bool
	byClient  bool // the client reported the expiry before the service noticed it
	outages   []*Event
	next      *Event // the next grant of the lock
	late      []string
	lateCount int
}

// describeLoss attaches a Loss to the event for the end of a lease, if the lease was lost.
func (h *historyTracer) describeLoss(e *Event, change *lease.Event) {
	forced := change.Type == lease.EventLeaseEnded && change.Cause == lease.CauseRevoked
	if !forced && !change.IsExpiry() {
		return
	}
	loss := &Loss{event: e, forced: forced}
	e.Loss = loss
	if forced {
		loss.Cause = "it was revoked by force"
		if user := change.Detail.User; user != "" {
			loss.Cause += " by " + escape.Quoted(user)
		}
	} else {
		h.describeExpiry(loss, change)
	}

	l := h.lock(e.Lock)
	l.losses[e.Token] = loss
	l.unreplaced = append(l.unreplaced, loss)
	id := e.session.ID
	if h.losses[id] == nil {
		h.lossOrder = append(h.lossOrder, id)
	}
	if change.Cause == lease.CauseExpired {
		h.losses[id] = []*Loss{loss} // the session lives on, and may lose any number of leases
	} else {
		h.losses[id] = append(h.losses[id], loss)
	}
	if len(h.lossOrder) > maxLostSessions {
		delete(h.losses, h.lossOrder[0])
		h.lossOrder = h.lossOrder[1:]
	}
}

func (h *historyTracer) describeExpiry(loss *Loss, change *lease.Event) {
	silence := h.witness.Explain(change)
	loss.SessionTTLSeconds = time.Duration(change.Detail.SessionTTL).Seconds()
	loss.LastKeepAlive = h.time(silence.LastKeepAlive)
	loss.SilenceSeconds = silence.Length.Seconds()
	loss.OutageSeconds = silence.Downtime.Seconds()
	loss.byClient = silence.GaveUp
	for _, o := range silence.Outages {
		e := h.describeOutage(o)
		loss.outages = append(loss.outages, e)
		if o.NewLeader {
			loss.LeaderChanges = append(loss.LeaderChanges, e.At)
		}
	}

	switch {
	case silence.Downtime > 0:
		loss.Cause = fmt.Sprintf("the service was unavailable for up to %s, so the job could not extend it",
			formatSeconds(loss.OutageSeconds))
	case change.Revoked:
		// A snapshot does not say how a lease was revoked.
		how := cmp.Or(h.lock(change.Lock).revoked[change.Token], "was revoked or lost in a deadlock")
		loss.Cause = "it " + how + ", and was not released in time"
	case silence.GaveUp:
		loss.Cause = "the client gave it up, because it had not been extended in time"
	case change.Cause == lease.CauseSessionExpired:
		loss.Cause = "its session expired, because no keepalive arrived within the TTL"
	default:
		ttl := time.Duration(change.Deadline.Sub(change.Since)).Round(time.Millisecond)
		loss.Cause = fmt.Sprintf("it reached its own TTL after %v; keepalives do not extend that", ttl)
	}
}

// noteLateRequest adds a request to the losses of the job that sent it, if there are any.
func (h *historyTracer) noteLateRequest(req *pb.Request, resp *pb.Response) {
	if len(h.losses) == 0 || req.GetRevoke() != nil || req.GetRevokeSession() != nil {
		return
	}
	r := summarize(req)
	var losses []*Loss
	if l := h.locks[r.lock]; l != nil && l.losses[r.token] != nil {
		losses = []*Loss{l.losses[r.token]}
	} else if h.sessions[r.session] == nil {
		losses = h.losses[r.session]
	}

	for _, loss := range losses {
		if loss.byClient && loss.event.Position == h.position {
			continue // this is the request that gave the lease up
		}
		loss.lateCount++
		if len(loss.late) < maxLateRequests {
			text := fmt.Sprintf("%s at %s: %s", r.name, loss.event.format(h.now()), lateOutcome(resp))
			loss.late = append(loss.late, text)
		}
	}
}

func lateOutcome(resp *pb.Response) string {
	switch {
	case resp.GetError() != nil:
		reason := strings.TrimPrefix(resp.GetError().Reason.String(), "REASON_")
		return "rejected, " + strings.ToLower(strings.ReplaceAll(reason, "_", " "))
	case resp.GetWrite() != nil, resp.GetDelete() != nil:
		return "accepted, because no higher token had written yet"
	}
	return "no effect"
}

// String describes the loss on several lines, without a final newline.
func (l *Loss) String() string {
	e := l.event
	lines := []string{fmt.Sprintf("%s lost %s (token %d) at %s",
		describeClient(e.session), escape.Terminal(e.Lock), e.Token, e.At)}
	add := func(label string, values ...string) {
		if len(values) == 0 {
			values = []string{"none"}
		}
		for _, value := range values {
			lines = append(lines, fmt.Sprintf("  %-16s%s", label, value))
			label = ""
		}
	}

	add("cause:", l.Cause)
	if !l.forced {
		add("session TTL:", formatSeconds(l.SessionTTLSeconds))
		l.describeSilence(add)
	}
	if next := l.next; next != nil {
		holder := describeClient(next.session)
		grantedAt := e.format(next.At)
		add("next holder:", fmt.Sprintf("%s with token %d at %s", holder, next.Token, grantedAt))
	} else {
		add("next holder:")
	}
	add("late requests:", l.late...)
	if more := l.lateCount - len(l.late); more > 0 {
		add("", fmt.Sprintf("and %d more", more))
	}
	return strings.Join(lines, "\n")
}

// describeSilence adds the lines about the keepalives and the state of the service.
func (l *Loss) describeSilence(add func(label string, values ...string)) {
	e := l.event
	if l.byClient && l.SilenceSeconds <= l.SessionTTLSeconds/2 {
		add("keepalives:", "no long gap; their responses or a renewal may have been late")
	} else {
		silence := formatSeconds(l.SilenceSeconds)
		add("last keepalive:", fmt.Sprintf("%s, then none for %s", e.format(l.LastKeepAlive), silence))
	}
	byKind := make(map[Kind][]string)
	for _, o := range l.outages {
		byKind[o.Kind] = append(byKind[o.Kind], e.format(o.At)+": "+o.Text)
	}
	add("leader change:", byKind[LeaderChanged]...)
	if stalls := byKind[Stalled]; stalls != nil {
		add("stall:", stalls...)
	}
}

func formatSeconds(seconds float64) string {
	return time.Duration(seconds * float64(time.Second)).Round(time.Millisecond).String()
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
