package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/client/transport"
)

const (
	defaultConnectTimeout = 30 * time.Second
	// connectNoticeDelay is how long a command tries to connect before it prints a notice.
	connectNoticeDelay = 2 * time.Second
)

// Connection holds the flags for reaching the service.
type Connection struct {
	server     string
	ca         string
	cert       string
	key        string
	apiKeyFile string
	Timeout    time.Duration
}

// AddFlags adds --server and the other connection flags to f.
func (c *Connection) AddFlags(f *pflag.FlagSet) {
	f.StringVar(&c.server, "server", "",
		"comma-separated `HOST:PORT` list\n(LKACTOR_SERVER, default "+DefaultServer+")")
	f.DurationVar(&c.Timeout, "connect-timeout", defaultConnectTimeout, "`TIME` for reaching the service")
	f.StringVar(&c.ca, "ca", "", "CA bundle `FILE` for verifying the server\n(LKACTOR_CA, default: system roots)")
	f.StringVar(&c.cert, "cert", "", "client certificate `FILE` (LKACTOR_CERT)")
	f.StringVar(&c.key, "key", "", "private key `FILE` for --cert (LKACTOR_KEY)")
	f.StringVar(&c.apiKeyFile, "api-key-file", "", "`FILE` with your API key (LKACTOR_API_KEY_FILE)")
}

// config combines the flags with the environment and reads the files that they name. TLS is used
// if a certificate flag is set or an endpoint is not on loopback.
func (c *Connection) config() (config transport.Config, err error) {
	if c.Timeout <= 0 {
		return config, Exitf(ExitUsage, "--connect-timeout must be positive")
	}
	files := &credentialFiles{
		ca:         cmp.Or(c.ca, os.Getenv("LKACTOR_CA")),
		cert:       cmp.Or(c.cert, os.Getenv("LKACTOR_CERT")),
		key:        cmp.Or(c.key, os.Getenv("LKACTOR_KEY")),
		apiKeyFile: cmp.Or(c.apiKeyFile, os.Getenv("LKACTOR_API_KEY_FILE")),
	}

	servers := cmp.Or(c.server, os.Getenv("LKACTOR_SERVER"), DefaultServer)
	config.Endpoints = strings.Split(servers, ",")
	for _, endpoint := range config.Endpoints {
		loopback, err := IsLoopback("--server", endpoint)
		if err != nil {
			return config, err
		}
		if !loopback || files.ca != "" || files.cert != "" {
			files.tls = new(tls.Config)
		}
	}

	err = files.load(func(name string) bool { return name != "" })
	config.TLS = files.tls.Clone()
	config.APIKey = files.apiKey
	config.Reload = files.reload
	return config, err
}

// Dial returns a client, which the caller must close.
func (c *Connection) Dial(ctx context.Context) (*client.Client, error) {
	return Reach(ctx, c, func(ctx context.Context, config transport.Config) (*client.Client, error) {
		return client.Dial(ctx, client.Config(config))
	})
}

// Reach calls connect with the configuration in c, limited by --connect-timeout.
func Reach[T any](
	ctx context.Context, c *Connection, connect func(context.Context, transport.Config) (*T, error),
) (*T, error) {
	config, err := c.config()
	if err != nil {
		return nil, err
	}
	if IsTerminal(os.Stderr) {
		servers := strings.Join(config.Endpoints, ",")
		notice := fmt.Sprintf("lkactor: trying to reach %s for up to %v", servers, c.Timeout)
		timer := time.AfterFunc(connectNoticeDelay, func() { PrintLine(os.Stderr, notice) })
		defer timer.Stop()
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	result, err := connect(ctx, config)
	return result, ServiceError(err)
}

// credentialFiles holds the names of a client's credential files and their last valid contents.
type credentialFiles struct {
	ca         string
	cert       string
	key        string
	apiKeyFile string

	tls    *tls.Config // nil for plaintext
	apiKey string
}

// load reads the files for which selected returns true, and returns the first error. If a file is
// unusable, its previous contents stay in use.
func (f *credentialFiles) load(selected func(name string) bool) error {
	var errs []error
	if selected(f.ca) {
		pool, err := loadCA("--ca", f.ca)
		if err != nil {
			errs = append(errs, err)
		} else {
			f.tls.RootCAs = pool
		}
	}
	// A certificate without a key is passed on too, so that loadKeyPair reports the missing flag.
	if selected(f.cert) && (f.key == "" || selected(f.key)) {
		pair, err := loadKeyPair("--cert and --key", f.cert, f.key)
		if err != nil {
			errs = append(errs, err)
		} else {
			f.tls.Certificates = pair
		}
	}
	if selected(f.apiKeyFile) {
		key, err := loadAPIKey(f.apiKeyFile)
		if err != nil {
			errs = append(errs, err)
		} else {
			f.apiKey = key
		}
	}

	if len(errs) > 0 {
		return errs[0]
	}
	return nil
}

// reload implements client.Config.Reload. It skips pipes, which can be read only once. It never
// fails: an unusable file keeps its previous contents, and must not stop the others from rotating.
func (f *credentialFiles) reload() (*tls.Config, string, error) {
	_ = f.load(func(name string) bool {
		info, err := os.Stat(name)
		return err == nil && info.Mode().IsRegular()
	})
	return f.tls.Clone(), f.apiKey, nil
}

func loadAPIKey(file string) (string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return "", Exitf(ExitConfig, "--api-key-file: %w", err)
	}
	fields := strings.Fields(string(text))
	if len(fields) != 1 {
		return "", Exitf(ExitConfig, "--api-key-file: %s must contain only an API key", file)
	}
	return fields[0], nil
}
