package command

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

const (
	// statusTimeout allows a member to wait for an election and for unreachable peers.
	statusTimeout = 10 * time.Second
	// adminTimeout limits a backup or a cluster action.
	adminTimeout = 10 * time.Minute
)

// An adminConn is a connection to the AdminService of one member. Its calls are not retried.
type adminConn struct {
	pbconnect.AdminServiceClient
	status *pb.ClusterStatus // at the time of connecting
}

// adminCommand adds the connection flags to cmd and makes it call run with a connection to the
// first member that responds.
func adminCommand(cmd *cobra.Command, run func(context.Context, adminConn, []string) error) *cobra.Command {
	var conn connection
	conn.addFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		config, err := conn.config()
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), adminTimeout)
		defer cancel()
		admin, err := dialAdmin(ctx, config)
		if err == nil {
			err = run(ctx, admin, args)
		}
		return adminError(err)
	}
	return cmd
}

// dialAdmin prefers a member that knows a leader. Unlike client.Dial it succeeds without one.
func dialAdmin(ctx context.Context, config client.Config) (conn adminConn, err error) {
	transport := &http.Transport{TLSClientConfig: config.TLS}
	scheme := "http://"
	if config.TLS != nil {
		scheme = "https://"
	}
	for _, endpoint := range config.Endpoints {
		admin := pbconnect.NewAdminServiceClient(bearerClient{transport, config.APIKey}, scheme+endpoint)
		ctx, cancel := context.WithTimeout(ctx, statusTimeout)
		resp, callErr := admin.GetClusterStatus(ctx, &pb.GetClusterStatusRequest{})
		cancel()
		if callErr == nil {
			conn = adminConn{admin, resp.Cluster}
		} else if !connect.IsWireError(err) { // a rejection explains more than a failed dial
			err = callErr
		}
		if conn.status.GetLeader() != "" {
			break
		}
	}
	if conn.status == nil {
		return conn, err
	}
	return conn, nil
}

// bearerClient is a connect.HTTPClient that adds an API key, if there is one.
type bearerClient struct {
	transport http.RoundTripper
	apiKey    string
}

func (c bearerClient) Do(r *http.Request) (*http.Response, error) {
	if c.apiKey != "" {
		r.Header.Set("Authorization", "Bearer "+c.apiKey)
	}
	return c.transport.RoundTrip(r)
}

// adminError is like serviceError for an error from an adminConn.
func adminError(err error) error {
	rpc, ok := errors.AsType[*connect.Error](err)
	if !ok {
		return err
	}
	_, badCertificate := errors.AsType[*tls.CertificateVerificationError](err)
	err = withFlagNames(errors.New(rpc.Message()))
	switch code := rpc.Code(); {
	case code == connect.CodeUnauthenticated, badCertificate:
		return authenticationError(err)
	case code == connect.CodePermissionDenied:
		return &codeError{ExitForbidden, err}
	case code == connect.CodeInvalidArgument:
		return &codeError{ExitUsage, err}
	case code == connect.CodeFailedPrecondition:
		return err
	case code == connect.CodeCanceled:
		return &codeError{code: ExitInterrupted}
	}
	return unavailableError(err)
}
