package history

import (
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file identifies claims, and the events that start and end them; see filter.

func (f *filter) isOpen(l *line) bool { return isOfClaim(l.kind) && f.open[string(f.claimKey(l))] }

// claimKey identifies the claim of a line. The result is valid until the next call.
func (f *filter) claimKey(l *line) []byte {
	f.key = append(f.key[:0], l.lock...)
	f.key = append(f.key, 0)
	// A lock has at most one size and one minimum hold, so their keys name no session. The session
	// of a minimum hold may queue again meanwhile. A second zero byte tells the two keys apart.
	switch {
	case isResize(l.kind):
		f.key = append(f.key, 0)
	case l.kind != pb.EventType_EVENT_TYPE_MIN_HOLD_STARTED && l.kind != pb.EventType_EVENT_TYPE_MIN_HOLD_ENDED:
		f.key = append(f.key, l.session...)
	}
	return f.key
}

func isOfClaim(kind pb.EventType) bool {
	return kind >= pb.EventType_EVENT_TYPE_QUEUED && kind <= pb.EventType_EVENT_TYPE_MIN_HOLD_ENDED || isResize(kind)
}

func isResize(kind pb.EventType) bool {
	return kind == pb.EventType_EVENT_TYPE_SIZE_SET || kind == pb.EventType_EVENT_TYPE_SIZE_REMOVED
}

func startsClaim(kind pb.EventType) bool {
	return kind == pb.EventType_EVENT_TYPE_QUEUED || kind == pb.EventType_EVENT_TYPE_GRANTED ||
		kind == pb.EventType_EVENT_TYPE_MIN_HOLD_STARTED || kind == pb.EventType_EVENT_TYPE_SIZE_SET
}

func endsClaim(kind pb.EventType) bool {
	return kind == pb.EventType_EVENT_TYPE_WITHDRAWN || kind == pb.EventType_EVENT_TYPE_LEASE_ENDED ||
		kind == pb.EventType_EVENT_TYPE_MIN_HOLD_ENDED || kind == pb.EventType_EVENT_TYPE_SIZE_REMOVED
}
