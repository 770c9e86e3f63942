package client

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/actors/internal/resolve"
	"github.com/leasekeeper/lkactor/actors/plumbing/transport"
	"github.com/leasekeeper/lkactor/actors/testutil/logtest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const ms = time.Millisecond

// dialAtDistance connects to a member that answers every RPC with a minimal message, after the given
// time. The caller must be in a bubble.
func dialAtDistance(t *testing.T, distance time.Duration) *Client {
	member := httptest.NewTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(distance)
		w.Header().Set("Content-Type", "application/proto")
		if strings.HasSuffix(r.URL.Path, "/OpenSession") {
			time.Sleep(100 * ms) // load is not distance
			body, _ := proto.Marshal(&pb.OpenSessionResponse{SessionId: uuid.NewString()})
			_, _ = w.Write(body)
		}
	}))
	dial := member.Client().Transport.(*http.Transport).DialContext
	resolver := &resolve.Dialer{DialIP: func(ctx context.Context, address string) (net.Conn, error) {
		return dial(ctx, "tcp", address)
	}}
	cfg := transport.Config{Endpoints: []string{"127.0.0.1:1"}}
	dialed, err := transport.Dialer{Resolver: resolver}.Dial(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(dialed.Close)
	return newClient(dialed, newLimits(nil))
}

func TestTTLThatIsTooShortForTheDistanceIsReportedOnce(t *testing.T) {
	for _, test := range []struct {
		distance, ttl time.Duration
		want          string
	}{
		{99 * ms, time.Second, ""},
		{100 * ms, 5 * time.Second, "ttl=5s latency=100ms safe_ttl=10s"},
		{500 * ms, 15 * time.Second, ""},
		{600 * ms, 15 * time.Second, "ttl=15s latency=600ms safe_ttl=16s"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log logtest.Buffer
			c := dialAtDistance(t, test.distance)
			c.log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
			for range 2 {
				s, err := c.NewSession(t.Context(), "a", SessionTTL(test.ttl))
				if err != nil {
					t.Fatal(err)
				}
				s.Detach()
			}
			warnings := strings.Count(log.String(), "the TTL is too short")
			if !strings.Contains(log.String(), test.want) || warnings != min(len(test.want), 1) {
				t.Errorf("%+v: got the log %q", test, log.String())
			}
		})
	}
}

func TestDialedKeepAliveLeavesTimeForOtherRoutes(t *testing.T) {
	for ttl, want := range map[time.Duration]time.Duration{
		300 * ms:         100 * ms,
		6 * time.Second:  750 * ms,
		15 * time.Second: 3 * time.Second,
		time.Hour:        3 * time.Second,
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &Session{client: dialAtDistance(t, 0), ctx: t.Context(), ttl: ttl}
			if got := s.newKeepAliveCall().RetryAfter(); got != want {
				t.Errorf("with a TTL of %v, a keepalive gets %v, want %v", ttl, got, want)
			}
		})
	}
}

func TestDialedSessionsSpreadTheirKeepAlives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Session{client: dialAtDistance(t, 0), ttl: 15 * time.Second}
		earliest, latest := time.Hour, time.Duration(0)
		for range 1000 {
			delay := s.untilKeepAlive(time.Now())
			earliest = min(earliest, delay)
			latest = max(latest, delay)
		}
		if earliest < 4500*time.Millisecond || latest > 5*time.Second || latest-earliest < 400*time.Millisecond {
			t.Errorf("the delays range from %v to %v, want 4.5s to 5s", earliest, latest)
		}
	})
}

func TestStallDuringAKeepAliveIsNamed(t *testing.T) {
	s := &Session{client: newClient(transport.New(nil), newLimits(nil)), ttl: 15 * time.Second}
	s.keepAlive.succeeded = time.Now().Add(-time.Minute)
	s.keepAlive.status = func() (time.Duration, error) { return 50 * time.Second, nil }
	if gap := s.describeGap(); !strings.HasSuffix(gap, "stalled for at least 50s") {
		t.Errorf("got %q", gap)
	}
}
