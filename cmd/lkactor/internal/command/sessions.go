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

// findSessions returns the session with the given ID, or else all sessions with that name.
func findSessions(ctx context.Context, c *client.Client, idOrName string) ([]*pb.Session, error) {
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
	return named, nil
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
