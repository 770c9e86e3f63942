package transport

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// Config has the fields of client.Config, which documents them and converts to it.
type Config struct {
	Endpoints []string
	TLS       *tls.Config
	APIKey    string
	Reload    func() (tlsConfig *tls.Config, apiKey string, err error)
	Logger    *slog.Logger
}

func (cfg Config) scheme() string {
	if cfg.TLS != nil {
		return "https"
	}
	return "http"
}

func (cfg Config) validate() error {
	if len(cfg.Endpoints) == 0 {
		return errors.New("no endpoints")
	}
	isControl := func(r rune) bool { return r < ' ' }
	if strings.ContainsFunc(cfg.APIKey, isControl) {
		return errors.New("the API key contains a newline or other control character")
	}
	for _, address := range cfg.Endpoints {
		host, port, err := net.SplitHostPort(address)
		if err != nil || port == "" || strings.ContainsAny(address, "/ ") {
			return fmt.Errorf("endpoint %q must have the form host:port", address)
		}
		keyInPlaintext := cfg.APIKey != "" && cfg.TLS == nil
		if keyInPlaintext && !isLoopback(host) {
			return fmt.Errorf("sending an API key to %s requires TLS", address)
		}
	}
	return nil
}

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// proxy returns the proxy that the environment sets for an endpoint, or nil.
func (cfg Config) proxy(endpoint string) *url.URL {
	target := &url.URL{Scheme: cfg.scheme(), Host: endpoint}
	proxy, _ := http.ProxyFromEnvironment(&http.Request{URL: target}) // each call reports the error
	return proxy
}

// reloaded returns cfg with the credentials from cfg.Reload. They can only be added or replaced,
// and no other TLS setting is taken over, so that a faulty Reload cannot weaken a connection.
func (cfg Config) reloaded() (Config, error) {
	fresh, apiKey, err := cfg.Reload()
	switch {
	case err != nil:
		return Config{}, err
	case (fresh == nil) != (cfg.TLS == nil):
		return Config{}, errors.New("a reload must not turn TLS on or off")
	case apiKey == "" && cfg.APIKey != "":
		return Config{}, errors.New("a reload must not remove the API key")
	}
	cfg.APIKey = apiKey
	if fresh == nil {
		return cfg, cfg.validate()
	}

	if fresh.RootCAs == nil && cfg.TLS.RootCAs != nil {
		return Config{}, errors.New("a reload must not replace RootCAs with the system's roots")
	}
	if !hasCertificate(fresh) && hasCertificate(cfg.TLS) {
		return Config{}, errors.New("a reload must not remove the client certificate")
	}
	cfg.TLS = cfg.TLS.Clone()
	cfg.TLS.RootCAs = fresh.RootCAs
	cfg.TLS.Certificates = slices.Clone(fresh.Certificates)
	return cfg, cfg.validate()
}

// hasCertificate reports whether c has a client certificate. A failed load returns an empty one.
func hasCertificate(c *tls.Config) bool {
	return slices.ContainsFunc(c.Certificates, func(cert tls.Certificate) bool { return len(cert.Certificate) > 0 })
}
