package command

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// processMetadata returns the session metadata that identifies this process.
func processMetadata() map[string]string {
	host, _ := os.Hostname()
	return map[string]string{"host": host, "pid": strconv.Itoa(os.Getpid())}
}

// findSessions returns the session with the given ID, or else all sessions with that name. If it
// finds none and searchLocks is set, it continues with findSessionsByLock.
func findSessions(ctx context.Context, c *client.Client, idOrName string, searchLocks bool) ([]*pb.Session, error) {
	session, err := c.GetSession(ctx, idOrName)
	if err == nil {
		return []*pb.Session{session}, nil
	}
	if !errors.Is(err, client.ErrSessionNotFound) && !errors.Is(err, client.ErrInvalidArgument) {
		return nil, err
	}
	var named []*pb.Session
	for session, err := range c.Sessions(ctx, idOrName) {
		if err != nil {
			return nil, err
		}
		if session.Info.Name != idOrName { // exact matches sort first
			break
		}
		named = append(named, session)
	}
	if len(named) == 0 && searchLocks {
		return findSessionsByLock(ctx, c, idOrName)
	}
	return named, nil
}

// findSessionsByLock searches the holders and waiters of all visible locks. Unlike a list of
// sessions, they include other users' sessions for a user whose roles cover only some prefixes.
func findSessionsByLock(ctx context.Context, c *client.Client, name string) (found []*pb.Session, _ error) {
	ids := make(map[string]bool)
	consider := func(s *pb.SessionInfo) {
		if matchesSession(s, name) {
			ids[s.Id] = true
		}
	}
	for lock, err := range c.Locks(ctx, "") {
		if err == nil && unlisted(lock) > 0 {
			lock, err = c.GetLock(ctx, lock.Name)
		}
		if err != nil {
			return nil, err
		}
		for _, h := range lock.Holders {
			consider(h.Session)
		}
		for _, w := range lock.Waiters {
			consider(w.Session)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(ids)) {
		if session, err := c.GetSession(ctx, id); err == nil {
			found = append(found, session)
		} else if !isGone(err) {
			return nil, err
		}
	}
	return found, nil
}

// matchesSession reports whether name is the ID, name or label of s.
func matchesSession(s *pb.SessionInfo, name string) bool {
	return name == s.GetId() || name == s.GetName() || name == sessionLabel(s)
}

// isGone reports whether a session that was just listed has since ended or left the user's locks.
func isGone(err error) bool {
	return errors.Is(err, client.ErrSessionNotFound) || errors.Is(err, client.ErrPermissionDenied)
}

// sessionLabel returns "NAME@HOST", or only the name if the session has no host metadata.
func sessionLabel(s *pb.SessionInfo) string {
	if host := s.GetMetadata()["host"]; host != "" {
		return escape.Terminal(s.Name) + "@" + escape.Terminal(host)
	}
	return escape.Terminal(s.GetName())
}

// sessionDetails returns what sessionLabel leaves out, as KEY=VALUE pairs.
func sessionDetails(s *pb.SessionInfo) string {
	details := "session=" + escape.Terminal(s.Id)
	if s.User != "" {
		details += " user=" + escape.Terminal(s.User)
	}
	for _, key := range slices.Sorted(maps.Keys(s.Metadata)) {
		if key != "host" {
			details += " " + escape.Terminal(key) + "=" + escape.Terminal(s.Metadata[key])
		}
	}
	return details
}

func formatHolder(h *pb.Holder) string {
	verb := "held"
	if h.Lease.Mode == pb.Mode_MODE_SHARED {
		verb = "shared"
	}
	text := fmt.Sprintf("%s by %s for %v, token %d", verb, sessionLabel(h.Session), rounded(h.HeldFor), h.Lease.Token)
	if h.Lease.Slot != nil {
		text += fmt.Sprintf(", slot %d", *h.Lease.Slot)
	}
	if h.Lease.Revoked {
		text += ", revoked"
	}
	return fmt.Sprintf("%s, expires in %v", text, rounded(h.Lease.Remaining))
}

func formatWaiter(w *pb.Waiter) string {
	return fmt.Sprintf("awaited by %s for %v, position %d", sessionLabel(w.Session), rounded(w.WaitedFor), w.Position)
}

func formatMinHold(h *pb.MinHold) string {
	return fmt.Sprintf("under a minimum hold by %s, token %d, ends in %v",
		sessionLabel(h.Session), h.Token, rounded(h.Remaining))
}

func rounded(d *durationpb.Duration) time.Duration { return d.AsDuration().Round(time.Second) }
