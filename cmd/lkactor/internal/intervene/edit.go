package intervene

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

// This file has what the subcommands of "lkactor once" and "lkactor latest" share when they change
// what a lock remembers about earlier jobs. They acquire the lock for the change, so that it does
// not race with a job.

// unusedKey never has a value, so deleting it only raises the highest token that the lock's store
// has accepted. That fences out earlier holders without changing any data.
const unusedKey = "lkactor.fence"

// An edit is a change to one of a lock's records, and what to print about it. The records are the
// last version of --latest (N13) and the finished values of --once (N14), which are keys in the
// lock's fenced store.
type edit struct {
	record  string // the new one, or empty to delete it
	fields  cli.Fields
	message string
}

// An editRequest is the input of an editor.
type editRequest struct {
	lock    string
	args    []string // those after the lock
	initial string   // the record before the command waited for the lock
	current string   // the record under the lock
}

// An editor returns the edit that a subcommand wants to make. It runs while the lock is held.
type editor func(editRequest) (edit, error)

// editCommand makes cmd edit the record with the given key, under the lock that its first argument
// names. Like run, it waits for the lock without a limit.
func editCommand(cmd *cobra.Command, key string, fn editor) *cobra.Command {
	var conn cli.Connection
	conn.AddFlags(cmd.Flags())
	out := cli.NewReporter(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := conn.Dial(cmd.Context())
		if err != nil {
			return err
		}
		defer c.Close()

		lock := args[0]
		readCtx, cancel := context.WithTimeout(cmd.Context(), conn.Timeout)
		defer cancel()
		initial, _, err := c.Read(readCtx, lock, key)
		if err != nil {
			return cli.ServiceError(err)
		}
		req := editRequest{lock: lock, args: args[1:], initial: initial}

		var position uint32
		notify := func(_ string, _ time.Duration, resp *client.AcquireResponse) {
			if resp.Position > 0 && resp.Position != position {
				cli.PrintLine(cmd.ErrOrStderr(), cli.WaitNotice(lock, resp))
			}
			position = resp.Position
		}
		var e edit
		err = c.WithLock(cmd.Context(), lock, func(ctx context.Context, l *client.Lease) (err error) {
			e, err = editRecord(ctx, c, l, key, fn, req)
			return err
		}, client.OnWait(notify))
		switch {
		case errors.Is(err, client.ErrAlreadyHeld):
			return &cli.CodeError{Code: cli.ExitUsage, Err: err}
		case errors.Is(err, client.ErrLeaseLost), errors.Is(err, client.ErrRevoked):
			return &cli.CodeError{Code: cli.ExitLost, Err: err}
		case err != nil:
			return cli.ServiceError(err)
		}
		return out.Print(e.fields, "%s", e.message)
	}
	return cmd
}

func editRecord(
	ctx context.Context, c *client.Client, l *client.Lease, key string, fn editor, req editRequest,
) (edit, error) {
	// Fence before the read. Otherwise a stalled job could record a value that the edit then erases.
	if err := c.Delete(ctx, l.Lock(), unusedKey, l.Token()); err != nil {
		return edit{}, err
	}
	current, _, err := c.Read(ctx, l.Lock(), key)
	if err != nil {
		return edit{}, err
	}
	req.current = current
	e, err := fn(req)
	if err != nil {
		return edit{}, err
	}
	if e.record == "" {
		return e, c.Delete(ctx, l.Lock(), key, l.Token())
	}
	return e, c.Write(ctx, l.Lock(), key, e.record, l.Token())
}
