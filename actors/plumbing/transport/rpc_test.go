package transport

import (
	"crypto/tls"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"golang.org/x/net/http2"

	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

// resetStreams serves HTTP/2 like a proxy that resets every request with ENHANCE_YOUR_CALM.
func resetStreams(_ *http.Server, conn *tls.Conn, _ http.Handler) {
	_, _ = io.CopyN(io.Discard, conn, int64(len(http2.ClientPreface)))
	framer := http2.NewFramer(conn, conn)
	_ = framer.WriteSettings()
	for {
		frame, err := framer.ReadFrame()
		if err != nil {
			return
		}
		if data, ok := frame.(*http2.DataFrame); ok && data.StreamEnded() {
			_ = framer.WriteRSTStream(data.StreamID, http2.ErrCodeEnhanceYourCalm)
		}
	}
}

func TestResetByAProxyIsAnUnknownOutcome(t *testing.T) {
	proxy := httptest.NewTestServer(t, nil)
	proxy.EnableHTTP2 = true
	proxy.Config.TLSNextProto = map[string]func(*http.Server, *tls.Conn, http.Handler){"h2": resetStreams}
	proxy.StartTLS()

	client := pbconnect.NewLockServiceClient(proxy.Client(), proxy.URL)
	_, err := client.Write(t.Context(), writeRequest("v").GetWrite())
	if err == nil || !strings.Contains(err.Error(), "resource_exhausted") {
		t.Fatalf("got %v, want the error of a reset", err)
	}
	if rejection := rejectionOf(err); rejection != nil {
		t.Errorf("the reset counts as the rejection %v", rejection)
	}
}
