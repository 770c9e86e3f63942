package serve

import (
	"bytes"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/pflag"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
)

func TestReloadWaitsForCompleteFiles(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Error(err)
		}
	}
	var log bytes.Buffer
	synctest.Test(t, func(t *testing.T) {
		write("old")
		r := new(reloader)
		parse := func(contents [][]byte) (*string, error) { return new(string(contents[0])), nil }
		current, err := watchFiles(r, "--file", parse, path)
		if err != nil {
			t.Fatal(err)
		}
		logger := slog.New(slog.NewTextHandler(&log, nil))
		go r.run(t.Context(), nil, logger)
		time.Sleep(reloadInterval / 2)
		for i, step := range []struct{ content, want string }{
			{"n", "old"}, {"ne", "old"}, {"new", "old"}, {"new", "new"},
			{"", "new"}, {"", "new"}, {"", "new"}, {"fixed", "new"}, {"fixed", "fixed"},
		} {
			write(step.content)
			time.Sleep(reloadInterval)
			if *current() != step.want {
				t.Errorf("step %d: got %q, want %q", i, *current(), step.want)
			}
		}
	})
	if n := strings.Count(log.String(), "is empty"); n != 1 {
		t.Errorf("the error was logged %d times, want once", n)
	}
}

func TestServerLogDropsLinesForBlockedReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		log := newServerLog(w, false, slog.LevelInfo)
		for range 100 {
			log.Info(strings.Repeat("x", maxQueuedLogBytes/10))
		}
		go func() {
			log.close(nil)
			w.Close()
		}()
		if out, _ := io.ReadAll(r); !bytes.Contains(out, []byte(`"dropped log records" count=90`)) {
			t.Errorf("got %s", bytes.ReplaceAll(out, []byte("x"), nil))
		}
	})
}

func TestBehindProxyAllowsPlaintext(t *testing.T) {
	var s serveFlags
	f := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	s.addFlags(f)
	args := strings.Fields("--listen :7411 --behind-proxy --auth-file f")
	must(t, f.Parse(args))
	if err := s.validate(f); err != nil {
		t.Error(err)
	}
}

func TestMetricsKeepEverySeries(t *testing.T) {
	meters, handler, err := newMetrics()
	if err != nil {
		t.Fatal(err)
	}
	gauge, err := meters.Meter("test").Int64Gauge("used")
	if err != nil {
		t.Fatal(err)
	}
	const users = 2500 // above OpenTelemetry's default limit
	for user := range users {
		label := attribute.Int("user", user)
		gauge.Record(t.Context(), 1, metric.WithAttributes(label))
	}
	response := httptest.NewRecorder()
	handler.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if got := strings.Count(response.Body.String(), "\nused{"); got != users {
		t.Errorf("got %d series, want %d", got, users)
	}
}
