package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/plumbing/transport"
)

const (
	defaultConnectTimeout = 30 * time.Second
	// connectNoticeDelay is how long a command tries to connect before it prints a notice.
	connectNoticeDelay = 2 * time.Second
)

// Connection holds the flags for reaching the service.
type Connection struct {
	flags   transport.Flags
	Timeout time.Duration
}

// AddFlags adds --server and the other connection flags to f.
func (c *Connection) AddFlags(f *pflag.FlagSet) {
	f.StringVar(&c.flags.Server, "server", "",
		"comma-separated `HOST:PORT` list\n(LKACTOR_SERVER, default "+transport.DefaultServer+")")
	f.DurationVar(&c.Timeout, "connect-timeout", defaultConnectTimeout, "`TIME` for reaching the service")
	f.StringVar(&c.flags.CA, "ca", "", "CA bundle `FILE` for verifying the server\n(LKACTOR_CA, default: system roots)")
	f.StringVar(&c.flags.Cert, "cert", "", "client certificate `FILE` (LKACTOR_CERT)")
	f.StringVar(&c.flags.Key, "key", "", "private key `FILE` for --cert (LKACTOR_KEY)")
	f.StringVar(&c.flags.APIKeyFile, "api-key-file", "", "`FILE` with your API key (LKACTOR_API_KEY_FILE)")
}

// config combines the flags with the environment and reads the files that they name.
func (c *Connection) config() (transport.Config, error) {
	if c.Timeout <= 0 {
		return transport.Config{}, Exitf(ExitUsage, "--connect-timeout must be positive")
	}
	config, err := transport.ConfigFromEnv(c.flags)
	switch {
	case errors.Is(err, transport.ErrInvalidArgument):
		return config, &CodeError{Code: ExitUsage, Err: err}
	case err != nil:
		return config, &CodeError{Code: ExitConfig, Err: err}
	}
	return config, nil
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
		if isDefault(config.Endpoints) {
			notice += "; is 'lkactor serve' running?"
		}
		timer := time.AfterFunc(connectNoticeDelay, func() { PrintLine(os.Stderr, notice) })
		defer timer.Stop()
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	result, err := connect(ctx, config)
	return result, connectError(err, config.Endpoints)
}

func isDefault(endpoints []string) bool {
	return slices.Equal(endpoints, []string{transport.DefaultServer})
}

// connectError is like ServiceError, for an attempt to connect to endpoints. If the default address
// refuses connections, the user has probably not started a server yet.
func connectError(err error, endpoints []string) error {
	// The transport reports each address's failure only as text. Windows says "actively refused it".
	refused := errors.Is(err, context.DeadlineExceeded) && strings.Contains(err.Error(), " refused")
	if refused && isDefault(endpoints) {
		return unavailableError(err,
			"Start a server with 'lkactor serve', or set --server or LKACTOR_SERVER to the address of yours.")
	}
	return ServiceError(err)
}
