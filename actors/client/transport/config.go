package transport

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strings"
)

// Config has the fields of client.Config, which documents them and converts to it.
type Config struct {
	Endpoints []string
	TLS       *tls.Config
	APIKey    string
	Reload    func() (tlsConfig *tls.Config, apiKey string)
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
		loopback := host == "localhost" || net.ParseIP(host).IsLoopback()
		if keyInPlaintext && !loopback {
			return fmt.Errorf("sending an API key to %s requires TLS", address)
		}
	}
	return nil
}

// proxy returns the proxy that the environment sets for an endpoint, or nil.
func (cfg Config) proxy(endpoint string) *url.URL {
	target := &url.URL{Scheme: cfg.scheme(), Host: endpoint}
	proxy, _ := http.ProxyFromEnvironment(&http.Request{URL: target}) // each call reports the error
	return proxy
}
