package admin

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/server/authfile"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/sequencer/access"
)

// NewKey returns the command "lkactor key".
func NewKey() *cobra.Command {
	var path string
	var grants []string
	create := &cobra.Command{
		Use:   "create USER",
		Short: "Create an API key and add it to an auth file",
		Long: `Create an API key, add its hash to the auth file, and print the key. It cannot
be shown again. The file and the user are created if necessary. The user's other
keys stay valid until you delete them from the file.`,
		Example: `  lkactor key create ops --auth-file auth.yaml --role admin > ops.key
  lkactor key create etl --auth-file auth.yaml --role user:exports/ > etl.key`,
		Args: cli.ExactArgs(1, "a user name"),
	}
	out := cli.NewReporter(create)
	create.RunE = func(cmd *cobra.Command, args []string) error {
		if path = cmp.Or(path, os.Getenv("LKACTOR_AUTH_FILE")); path == "" {
			return cli.Exitf(cli.ExitUsage, "--auth-file is required")
		}
		roles, err := parseRoles(grants)
		if err != nil {
			return cli.Exitf(cli.ExitUsage, "--role: %w", err)
		}
		var key string
		err = updateFile(path, func(old []byte) (updated []byte, err error) {
			key, updated, err = authfile.AddKey(old, args[0], roles)
			return updated, err
		})
		if err != nil {
			return cli.Exitf(cli.ExitConfig, "%s: %w", path, err)
		}
		return out.Print(cli.Fields{"user": args[0], "key": key}, "%s", key)
	}
	create.Flags().StringVar(&path, "auth-file", "", "auth `FILE` (default: $LKACTOR_AUTH_FILE)")
	create.Flags().StringArrayVar(&grants, "role", nil,
		"give the user `ROLE[:PREFIX]`: viewer, user or admin,\non all locks or those with a prefix; repeatable")
	cmd := &cobra.Command{
		Use:     "key",
		Short:   "Create API keys",
		Example: create.Example,
		Args:    cli.ExactArgs(0, "the subcommand create"),
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(create)
	return cmd
}

func parseRoles(grants []string) (map[string]access.Role, error) {
	roles := make(map[string]access.Role)
	for _, grant := range grants {
		name, prefix, scoped := strings.Cut(grant, ":")
		role, err := access.ParseRole(name)
		if err != nil {
			return nil, err
		}
		if scoped && prefix == "" { // probably an unset shell variable
			return nil, fmt.Errorf("the prefix in %q is empty; omit the colon to cover all locks", grant)
		}
		roles[prefix] = role
	}
	return roles, nil
}

// updateFile atomically replaces the contents of a file, keeping its mode and owner. A missing file
// counts as empty. The temporary file has a fixed name, so that a concurrent update fails instead
// of being lost.
func updateFile(path string, update func([]byte) ([]byte, error)) (err error) {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	temp, err := os.OpenFile(path+".lock", os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("another command is updating the file; if not, delete %s.lock", path)
	} else if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_, _ = temp.Close(), os.Remove(temp.Name())
		}
	}()
	data, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if data, err = update(data); err != nil {
		return err
	}
	if info, err := os.Stat(path); err == nil {
		if err := cmp.Or(copyOwner(temp, info), temp.Chmod(info.Mode())); err != nil {
			return err
		}
	}
	_, err = temp.Write(data)
	if err := cmp.Or(err, temp.Sync(), temp.Close()); err != nil {
		return err
	}
	return os.Rename(temp.Name(), path)
}
