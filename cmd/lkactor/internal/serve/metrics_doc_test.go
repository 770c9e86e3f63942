package serve

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"

	"go.opentelemetry.io/otel/metric"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

var updateDocs = flag.Bool("update-docs", false, "regenerate the table in docs/guides/monitoring.md")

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

func TestMetricsDocument(t *testing.T) {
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
	const header = "| Metric | Type | Meaning |\n|---|---|---|\n"
	table := header
	family := regexp.MustCompile(`# HELP (lkactor_\w+) (.*)\n# TYPE \w+ (\w+)`)
	for _, match := range family.FindAllStringSubmatch(scrape.Body.String(), -1) {
		table += fmt.Sprintf("| `%s` | %s | %s |\n", match[1], match[3], match[2])
	}

	const document = "../../../../docs/guides/monitoring.md"
	text, err := os.ReadFile(document)
	must(err)
	introduction, _, _ := strings.Cut(string(text), header)
	if *updateDocs {
		must(os.WriteFile(document, []byte(introduction+table), 0o644))
	} else if string(text) != introduction+table {
		t.Errorf("%s is out of date; run go test -update-docs and review the diff", document)
	}
}
