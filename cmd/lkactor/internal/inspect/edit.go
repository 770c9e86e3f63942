package inspect

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

// unusedKey never has a value, so deleting it only raises the store's highest accepted token.
const unusedKey = "lkactor.fence"

// An edit is a change to one of a lock's records (N13, N14), and what to print about it.
type edit struct {
	record  string // the new one, or empty to delete it
	fields  cli.Fields
	message string
}

// An editor decides on an edit, given the current record and the arguments after the lock.
type editor func(lock, record string, args []string) (edit, error)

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
		notify := func(_ string, resp *client.AcquireResponse) {
			line := fmt.Sprintf("lkactor: waiting for %q at position %d", lock, resp.Position)
			if len(resp.Holders) > 0 {
				line += ", held by " + cli.HolderLabel(resp.Holders[0].Session)
			}
			cli.PrintLine(cmd.ErrOrStderr(), line)
		}
		var e edit
		err = c.WithLock(cmd.Context(), lock, func(ctx context.Context, l *client.Lease) (err error) {
			e, err = editRecord(ctx, c, l, key, fn, args[1:])
			return err
		}, client.OnQueued(notify))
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
	ctx context.Context, c *client.Client, l *client.Lease, key string, fn editor, args []string,
) (edit, error) {
	// Fence before the read. Otherwise a stalled job could record a value that the edit then erases.
	if err := c.Delete(ctx, l.Lock(), unusedKey, l.Token()); err != nil {
		return edit{}, err
	}
	current, _, err := c.Read(ctx, l.Lock(), key)
	if err != nil {
		return edit{}, err
	}
	e, err := fn(l.Lock(), current, args)
	if err != nil {
		return edit{}, err
	}
	if e.record == "" {
		return e, c.Delete(ctx, l.Lock(), key, l.Token())
	}
	return e, c.Write(ctx, l.Lock(), key, e.record, l.Token())
}
