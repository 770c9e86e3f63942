package transport

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/internal/resolve"
)

func TestReloadCannotWeakenAConnection(t *testing.T) {
	for name, test := range map[string]struct {
		reload  func(*Config) error // modifies the Config that was dialed
		warning string
	}{
		"error":           {func(c *Config) error { c.APIKey = "half"; return io.EOF }, "EOF"},
		"no TLS":          {func(c *Config) error { c.TLS = nil; return nil }, "TLS on or off"},
		"no API key":      {func(c *Config) error { c.APIKey = ""; return nil }, "API key"},
		"no CAs":          {func(c *Config) error { c.TLS.RootCAs = nil; return nil }, "RootCAs"},
		"no certificate":  {func(c *Config) error { c.TLS.Certificates = nil; return nil }, "certificate"},
		"empty chain":     {func(c *Config) error { c.TLS.Certificates[0].Certificate = nil; return nil }, "certificate"},
		"no verification": {func(c *Config) error { c.TLS.InsecureSkipVerify = true; return nil }, ""},
		"no pinning":      {func(c *Config) error { c.TLS.VerifyConnection = nil; return nil }, ""},
		"older version":   {func(c *Config) error { c.TLS.MinVersion = 0; return nil }, ""},
		"other name":      {func(c *Config) error { c.TLS.ServerName = "impostor"; return nil }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			var log strings.Builder
			cfg := Config{Endpoints: []string{"127.0.0.1:1"}, APIKey: "key", Logger: slog.New(slog.NewTextHandler(&log, nil))}
			cfg.TLS = &tls.Config{
				RootCAs:          x509.NewCertPool(),
				Certificates:     []tls.Certificate{{Certificate: [][]byte{{1}}}},
				MinVersion:       tls.VersionTLS13,
				VerifyConnection: func(tls.ConnectionState) error { return nil },
			}
			cfg.Reload = func() (*tls.Config, string, error) {
				err := test.reload(&cfg)
				return cfg.TLS, cfg.APIKey, err
			}
			n := newNetwork(t.Context(), cfg, new(resolve.Dialer))
			for _, r := range n.routes {
				c := n.conn(r)
				if c.url != "https://127.0.0.1:1" || c.apiKey != "key" {
					t.Fatalf("got %s and the key %q", c.url, c.apiKey)
				}
				got := c.http.TLSClientConfig
				verifies := got.RootCAs != nil && !got.InsecureSkipVerify && got.VerifyConnection != nil && got.ServerName == ""
				if !verifies || !hasCertificate(got) || got.MinVersion != tls.VersionTLS13 {
					t.Fatalf("got %+v", got)
				}
			}
			warnings := strings.Count(log.String(), "WARN")
			if !strings.Contains(log.String(), test.warning) || warnings != min(len(test.warning), 1) {
				t.Errorf("got the log %q", &log)
			}
		})
	}
}

func TestReloadReplacesCAsAndCertificates(t *testing.T) {
	fresh := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: make([]tls.Certificate, 2)}
	got, err := Config{
		Endpoints: []string{"127.0.0.1:1"},
		TLS:       &tls.Config{RootCAs: x509.NewCertPool(), Certificates: make([]tls.Certificate, 1)},
		Reload:    func() (*tls.Config, string, error) { return fresh, "", nil },
	}.reloaded()
	if err != nil || got.TLS.RootCAs != fresh.RootCAs || len(got.TLS.Certificates) != 2 {
		t.Errorf("got %+v and %v", got.TLS, err)
	}
}
