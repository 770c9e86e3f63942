package command

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// processMetadata returns the session metadata that identifies this process.
func processMetadata() map[string]string {
	host, _ := os.Hostname()
	return map[string]string{"host": host, "pid": strconv.Itoa(os.Getpid())}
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
	return strings.TrimSpace(details + " " + metadataPairs(s))
}

// metadataPairs returns a session's metadata, except for the host, as KEY=VALUE pairs.
func metadataPairs(s *pb.SessionInfo) string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(s.Metadata)) {
		if key != "host" {
			pairs = append(pairs, escape.Terminal(key)+"="+escape.Terminal(s.Metadata[key]))
		}
	}
	return strings.Join(pairs, " ")
}

// cell escapes a name for a table. An empty name stays empty.
func cell(name string) string {
	if name == "" {
		return ""
	}
	return escape.Terminal(name)
}

func hostCell(s *pb.SessionInfo) string { return cell(s.GetMetadata()["host"]) }

var enumPrefixes = strings.NewReplacer("MODE_", "", "CAUSE_", "", "EVENT_TYPE_", "", "_", "-")

// enumName converts a value such as EVENT_TYPE_LEASE_ENDED to "lease-ended".
func enumName(value fmt.Stringer) string {
	return strings.ToLower(enumPrefixes.Replace(value.String()))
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

func formatMinHold(h *pb.MinHold) string {
	return fmt.Sprintf("under a minimum hold by %s, token %d, ends in %v",
		sessionLabel(h.Session), h.Token, rounded(h.Remaining))
}

func rounded(d *durationpb.Duration) string { return shortDuration(d.AsDuration()) }
