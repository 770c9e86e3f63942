package incident

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// maxDownloadBytes limits one compressed history file. Each is downloaded to memory before it is
// read, because the server would not wait for a pager.
const maxDownloadBytes = 1 << 30

// A service is the history of a running service.
type service struct {
	client   *client.Client
	timeout  time.Duration // for finding a member
	progress *progress
	// ctx is canceled with an error that affects more than one file.
	ctx  context.Context
	fail context.CancelCauseFunc
}

// openService returns the history of a service. It gives cmd a context that ends if the service
// fails. The caller must call closeLog.
func openService(
	cmd *cobra.Command, conn *cli.Connection, status *progress,
) (log *trace.Log, closeLog func(), err error) {
	c, err := conn.Dial(cmd.Context())
	if err != nil {
		return nil, nil, err
	}
	s := &service{client: c, timeout: conn.Timeout, progress: status}
	s.ctx, s.fail = context.WithCancelCause(cmd.Context())
	cmd.SetContext(s.ctx)
	closeLog = func() {
		s.fail(nil)
		_ = c.Close() // it has no sessions
	}

	var list *pb.ListHistoryResponse
	err = s.call(func(ctx context.Context, admin cli.AdminConn) (err error) {
		list, err = admin.ListHistory(ctx, &pb.ListHistoryRequest{})
		return err
	})
	if err == nil {
		log, err = trace.NewService(list, s.fetch)
	}
	if err != nil {
		closeLog()
		return nil, nil, cli.ServiceError(err)
	}
	return log, closeLog, nil
}

// errMemberLost means that a call was cut off, or that no member was left to take it.
var errMemberLost = cli.Exitf(cli.ExitUnavailable, "lost the connection to the service, so the output is incomplete\n"+
	"Run the command again. If the member stays down, pass another one to --server.")

// call makes one RPC. It limits the search for a member but not the RPC, which can take minutes.
func (s *service) call(rpc func(context.Context, cli.AdminConn) error) error {
	ctx, cancel := context.WithCancelCause(s.ctx)
	defer cancel(nil)
	search := time.AfterFunc(s.timeout, func() { cancel(errMemberLost) })
	defer search.Stop()
	err := s.client.Admin(ctx, func(ctx context.Context, admin cli.AdminConn) error {
		search.Stop()
		defer search.Reset(s.timeout) // Admin may search again
		return rpc(ctx, admin)
	})
	switch {
	case err == nil || s.ctx.Err() != nil:
		return err
	case ctx.Err() != nil || errors.Is(err, client.ErrOutcomeUnknown):
		return errMemberLost
	case errors.Is(err, client.ErrLimitExceeded):
		return fmt.Errorf("%w; try again when this user's other calls have finished", err)
	}
	return err
}

func (s *service) fetch(file *pb.HistoryFile) (io.ReadCloser, error) {
	var content bytes.Buffer
	err := s.call(func(ctx context.Context, admin cli.AdminConn) error {
		content.Reset()
		stream, err := admin.ReadHistory(ctx, &pb.ReadHistoryRequest{Member: file.Member, FirstCommand: file.FirstCommand})
		if err != nil {
			return err
		}
		defer stream.Close()
		for stream.Receive() {
			content.Write(stream.Msg().Data)
			if content.Len() > maxDownloadBytes {
				return fmt.Errorf("a history file exceeds %d bytes; run explain on the member's disk", maxDownloadBytes)
			}
			s.progress.showDownload(content.Len())
		}
		return stream.Err()
	})
	if err == nil {
		return io.NopCloser(&content), nil
	}
	// If only this file is unavailable, another member's may cover the same time.
	rejection, _ := errors.AsType[*pb.Error](err)
	if rejection.GetReason() != pb.Reason_REASON_CLUSTER_STATE {
		failure := cli.ServiceError(err)
		s.fail(&cli.CodeError{Code: cli.ExitCode(failure), Err: failure})
	}
	return nil, cli.WithFlagNames(err)
}
