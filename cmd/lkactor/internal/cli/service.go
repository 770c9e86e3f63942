package cli

import (
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file runs the commands that call the service, and turns their errors into exit codes and
// advice.

// commandTimeout limits an interactive command after it has connected.
const commandTimeout = time.Minute

// ClientCommand adds the connection flags to cmd and makes it call run with a connected client.
func ClientCommand(cmd *cobra.Command, run func(context.Context, *client.Client, []string) error) *cobra.Command {
	var conn Connection
	conn.AddFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := conn.Dial(cmd.Context())
		if err != nil {
			return err
		}
		defer c.Close()
		ctx, cancel := context.WithTimeout(cmd.Context(), commandTimeout)
		defer cancel()
		return ServiceError(run(ctx, c, args))
	}
	return cmd
}

// ServiceError adds an exit code and advice to an error from the client. It returns any other
// error unchanged, including nil and its own results.
func ServiceError(err error) error {
	rejection, rejected := errors.AsType[*pb.Error](err)
	switch {
	case errors.As(err, new(flagNamesError)): // a result of the cases below, which would repeat their advice
		return err
	case rejection.GetReason() == pb.Reason_REASON_UNAUTHENTICATED:
		return authenticationError(err)
	case errors.Is(err, client.ErrPermissionDenied):
		return &CodeError{Code: ExitForbidden, Err: err}
	case errors.Is(err, client.ErrInvalidArgument):
		return &CodeError{Code: ExitUsage, Err: err}
	case errors.Is(err, client.ErrLimitExceeded):
		return &CodeError{Code: ExitUnavailable, Err: err}
	case rejection.GetReason() == pb.Reason_REASON_CLUSTER_STATE:
		return WithFlagNames(err)
	case errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded):
		return &CodeError{Code: ExitInterrupted}
	case rejection.GetRetryAfter() != nil:
		return Exitf(ExitUnavailable, "%w\nTry again later, or raise --connect-timeout. The members need more CPU.", rejection)
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, client.ErrOutcomeUnknown),
		rejected && rejection.Reason == pb.Reason_REASON_UNSPECIFIED:
		return unavailableError(err, unavailableHint(err))
	}
	return err
}

func authenticationError(err error) error {
	return Exitf(ExitForbidden, "authentication failed: %w\nCheck --server, --api-key-file, --ca and --cert.", err)
}

func unavailableError(err error, hint string) error {
	return Exitf(ExitUnavailable, "the lock service is unavailable: %w\n%s", WithFlagNames(err), hint)
}

// unavailableHint reads the text of err, because the cause may have crossed the network.
func unavailableHint(err error) string {
	switch text := err.Error(); {
	case strings.Contains(text, " via proxy "):
		return "Check HTTPS_PROXY and NO_PROXY, and that the proxy can connect to the members."
	case IsDNSFailure(text):
		return "Check the spelling of that name in --server or the member list, the name servers, " +
			"and that a majority of the members is running."
	}
	return "Check --server and --ca, and that 'lkactor serve' is running on a majority of the members."
}

// IsDNSFailure reports whether an error message says that a lookup was slow or has failed.
func IsDNSFailure(message string) bool {
	return strings.Contains(message, "DNS is slow") || strings.Contains(message, "DNS failed")
}

// IsLoopback reports whether address, the value of the given flag, is on the loopback interface.
func IsLoopback(flag, address string) (bool, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return false, Exitf(ExitUsage, "%s: %q must have the form HOST:PORT", flag, address)
	}
	return host == "localhost" || net.ParseIP(host).IsLoopback(), nil
}

// WithFlagNames wraps an error from package durable, so that its text names flags instead of Go
// identifiers.
func WithFlagNames(err error) error { return flagNamesError{err} }

type flagNamesError struct{ err error }

func (e flagNamesError) Unwrap() error { return e.err }

func (e flagNamesError) Error() string {
	// The package's name is removed only where a message begins, because a path may end in it too.
	text := strings.TrimPrefix(e.err.Error(), "durable: ")
	return strings.NewReplacer(
		": durable: ", ": ",
		"\ndurable: ", "\n",
		"Config.Member", "--id",
		"Config.Cluster", "--cluster",
		"Config.Skip", "--skip-entry",
		"Cluster.Listen", "--cluster-listen",
		"Cluster.Timeout", "--election-timeout",
		"Cluster.Members", "--cluster",
		"Cluster.AllAccounts", "--all-accounts",
		"Cluster.TLS.RootCAs", "--cluster-ca",
		"Cluster.TLS", "--cluster-ca, --cluster-cert and --cluster-key",
		" (AddMember)", "",
		" (ReplaceMember)", "",
		"AddMember", "'lkactor cluster add'",
		"ReplaceMember", "'lkactor cluster replace'",
		"TransferLeader", "'lkactor cluster transfer-leader'",
	).Replace(text)
}
