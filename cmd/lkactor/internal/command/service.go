package command

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	defaultServer = "127.0.0.1:7411"
	// commandTimeout limits an interactive command after it has connected.
	commandTimeout = time.Minute
)

// clientCommand adds the connection flags to cmd and makes it call run with a connected client.
func clientCommand(cmd *cobra.Command, run func(context.Context, *client.Client, []string) error) *cobra.Command {
	var conn connection
	conn.addFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := conn.dial(cmd.Context())
		if err != nil {
			return err
		}
		defer c.Close()
		ctx, cancel := context.WithTimeout(cmd.Context(), commandTimeout)
		defer cancel()
		return serviceError(run(ctx, c, args))
	}
	return cmd
}

// serviceError adds an exit code and advice to an error from the client. It returns any other
// error, including nil, unchanged.
func serviceError(err error) error {
	rejection, rejected := errors.AsType[*pb.Error](err)
	switch {
	case rejection.GetReason() == pb.Reason_REASON_UNAUTHENTICATED:
		return authenticationError(err)
	case errors.Is(err, client.ErrPermissionDenied):
		return &codeError{ExitForbidden, err}
	case errors.Is(err, client.ErrInvalidArgument):
		return &codeError{ExitUsage, err}
	case errors.Is(err, client.ErrLimitExceeded):
		return &codeError{ExitUnavailable, err}
	case rejection.GetReason() == pb.Reason_REASON_CLUSTER_STATE:
		return withFlagNames(err)
	case errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded):
		return &codeError{code: ExitInterrupted}
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, client.ErrOutcomeUnknown),
		rejected && rejection.Reason == pb.Reason_REASON_UNSPECIFIED:
		return unavailableError(withFlagNames(err))
	}
	return err
}

func authenticationError(err error) error {
	return exitf(ExitForbidden, "authentication failed: %w\nCheck --api-key-file, --ca and --cert.", err)
}

func unavailableError(err error) error {
	return exitf(ExitUnavailable, "the lock service is unavailable: %w\n"+
		"Check --server and --ca, and that 'lkactor serve' is running on a majority of the members.", err)
}

// isLoopback reports whether address, the value of the given flag, is on the loopback interface.
func isLoopback(flag, address string) (bool, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return false, exitf(ExitUsage, "%s: %q must have the form HOST:PORT", flag, address)
	}
	return host == "localhost" || net.ParseIP(host).IsLoopback(), nil
}

func loadKeyPair(flags, certFile, keyFile string) ([]tls.Certificate, error) {
	if certFile == "" || keyFile == "" {
		return nil, exitf(ExitUsage, "%s are both required", flags)
	}
	pair, err := tls.LoadX509KeyPair(certFile, keyFile)
	if err != nil {
		return nil, exitf(ExitConfig, "%s: %w", flags, err)
	}
	return []tls.Certificate{pair}, nil
}

func loadCA(flag, file string) (*x509.CertPool, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, exitf(ExitConfig, "%s: %w", flag, err)
	}
	pool, err := parseCertificates(text)
	if err != nil {
		return nil, exitf(ExitConfig, "%s: %s: %w", flag, file, err)
	}
	return pool, nil
}
