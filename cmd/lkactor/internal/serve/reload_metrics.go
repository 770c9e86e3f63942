package serve

import (
	"context"
	"crypto/x509"
	"slices"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
)

// exportMetrics reports which settings fail to reload, and when the certificates in use expire. A
// setting is a group of files that the server rereads while it runs, such as a certificate and its
// key. exportMetrics must be called after the last call of watchFiles, which registers them.
func (r *reloader) exportMetrics(meter metric.Meter) error {
	_, err := meter.Int64ObservableGauge("lkactor.reload.failed",
		metric.WithDescription("1 while the files are unusable and their previous contents stay in use."),
		metric.WithInt64Callback(r.observeFailures))
	if err != nil {
		return err
	}
	_, err = meter.Int64ObservableGauge("lkactor.certificate.expiry.timestamp",
		metric.WithUnit("s"),
		metric.WithDescription("When the first of the certificates in use from a file expires, in Unix time."),
		metric.WithInt64Callback(r.observeExpiries))
	return err
}

func (r *reloader) observeFailures(_ context.Context, o metric.Int64Observer) error {
	for _, s := range r.settings {
		var value int64
		if s.failed.Load() {
			value = 1
		}
		label := attribute.String("files", s.name)
		o.Observe(value, metric.WithAttributes(label))
	}
	return nil
}

func (r *reloader) observeExpiries(_ context.Context, o metric.Int64Observer) error {
	// Two settings can name the same file and use different versions of it.
	earliest := make(map[string]time.Time)
	for _, s := range r.settings {
		for path, expiry := range *s.expiries.Load() {
			if other, ok := earliest[path]; !ok || expiry.Before(other) {
				earliest[path] = expiry
			}
		}
	}
	for path, expiry := range earliest {
		label := attribute.String("file", path)
		o.Observe(expiry.Unix(), metric.WithAttributes(label))
	}
	return nil
}

// recordExpiries publishes the earliest expiry in each file in use that has certificates.
func (s *setting) recordExpiries() {
	expiries := make(map[string]time.Time)
	for i, path := range s.paths {
		certificates := certificatesIn(s.inUse[i])
		if len(certificates) == 0 {
			continue
		}
		first := slices.MinFunc(certificates, func(a, b *x509.Certificate) int {
			return a.NotAfter.Compare(b.NotAfter)
		})
		expiries[path] = first.NotAfter
	}
	s.expiries.Store(&expiries)
}
