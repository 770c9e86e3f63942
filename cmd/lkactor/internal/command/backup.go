package command

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func newBackup() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup FILE",
		Short: "Save the state of a running service to a new file",
		Args:  takes(1, "one file name"),
	}
	return adminCommand(cmd, func(ctx context.Context, admin adminConn, args []string) error {
		stream, err := admin.Backup(ctx, &pb.BackupRequest{})
		if err != nil {
			return err
		}
		defer stream.Close()
		file, err := os.OpenFile(args[0], os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return &codeError{ExitConfig, err}
		}
		size := 0
		for err == nil && stream.Receive() {
			size += len(stream.Msg().Data)
			_, err = file.Write(stream.Msg().Data)
		}
		if err = errors.Join(err, stream.Err(), file.Sync(), file.Close()); err != nil {
			_ = os.Remove(args[0]) // leave no partial backup
			return err
		}
		fmt.Fprintf(cmd.OutOrStdout(), "Wrote %d bytes to %s.\n", size, args[0])
		return nil
	})
}
