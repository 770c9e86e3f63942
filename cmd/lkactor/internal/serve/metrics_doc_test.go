package serve

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"testing"

	"go.opentelemetry.io/otel/metric"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

// An eagerMeter gives each instrument a value, because Prometheus omits those that have none.
type eagerMeter struct{ metric.Meter }

func (m eagerMeter) Int64Counter(name string, opts ...metric.Int64CounterOption) (metric.Int64Counter, error) {
	c, err := m.Meter.Int64Counter(name, opts...)
	c.Add(context.Background(), 0)
	return c, err
}

func (m eagerMeter) Float64Histogram(
	name string, opts ...metric.Float64HistogramOption,
) (metric.Float64Histogram, error) {
	h, err := m.Meter.Float64Histogram(name, opts...)
	h.Record(context.Background(), 0)
	return h, err
}

func observeZero(_ context.Context, o metric.Int64Observer) error {
	o.Observe(0)
	return nil
}

func (m eagerMeter) Int64ObservableCounter(
	name string, opts ...metric.Int64ObservableCounterOption,
) (metric.Int64ObservableCounter, error) {
	return m.Meter.Int64ObservableCounter(name, append(opts, metric.WithInt64Callback(observeZero))...)
}

func (m eagerMeter) Int64ObservableGauge(
	name string, opts ...metric.Int64ObservableGaugeOption,
) (metric.Int64ObservableGauge, error) {
	return m.Meter.Int64ObservableGauge(name, append(opts, metric.WithInt64Callback(observeZero))...)
}

// The HELP lines are the only reference of the metrics, so each metric needs one.
func TestMetricsAreDescribed(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	provider, handler, err := newMetrics()
	must(err)
	meter := eagerMeter{provider.Meter("test")}
	must(new(reloader).exportMetrics(meter))
	system := systemtest.New(t)
	engine, err := actors.Start(system, actors.Config{Meter: meter})
	must(err)
	defer engine.Stop(t.Context())

	scrape := httptest.NewRecorder()
	handler.ServeHTTP(scrape, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", nil))
	text := scrape.Body.String()
	described := make(map[string]bool)
	for _, match := range regexp.MustCompile(`(?m)^# HELP (lkactor_\w+) \S.*\.$`).FindAllStringSubmatch(text, -1) {
		described[match[1]] = true
	}
	families := regexp.MustCompile(`(?m)^# TYPE (lkactor_\w+)`).FindAllStringSubmatch(text, -1)
	if len(families) == 0 {
		t.Fatalf("found no metrics in:\n%s", text)
	}
	for _, match := range families {
		if !described[match[1]] {
			t.Errorf("%s needs a description that ends with a period", match[1])
		}
	}

	// A renamed metric would silently switch off the alerts and panels that use it.
	name := regexp.MustCompile(`\b(lkactor_\w+?)(?:_bucket|_count|_sum)?\b`)
	for _, file := range []string{"alerts.yml", "dashboard.json"} {
		queries, err := os.ReadFile("../../../../docs/deploy/" + file)
		must(err)
		for _, match := range name.FindAllStringSubmatch(string(queries), -1) {
			if !described[match[1]] {
				t.Errorf("%s uses %s, which the server does not export", file, match[0])
			}
		}
	}
}
