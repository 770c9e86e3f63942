package membership

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/plumbing/usertext"
	"github.com/leasekeeper/lkactor/actors/server/authfile"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/sequencer/access"
)

// NewKey returns the command "lkactor key".
func NewKey() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "key",
		Short: "Create, list and delete API keys",
		Example: `  lkactor key create ops --auth-file auth.yaml --role admin > ops.key
  lkactor key list --auth-file auth.yaml`,
		Args: cli.ExactArgs(0, "the subcommand create, list or delete"),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newKeyCreate(), newKeyList(), newKeyDelete())
	return cmd
}

// authFileCommand adds --auth-file to cmd, and makes it call run with that file's path.
func authFileCommand(cmd *cobra.Command, run func(path string, args []string) error) *cobra.Command {
	flag := cmd.Flags().String("auth-file", "", "auth `FILE` (default: $LKACTOR_AUTH_FILE)")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		path := cmp.Or(*flag, os.Getenv("LKACTOR_AUTH_FILE"))
		if path == "" {
			return cli.Exitf(cli.ExitUsage, "--auth-file is required")
		}
		return run(path, args)
	}
	return cmd
}

func newKeyCreate() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create USER",
		Short: "Create an API key and add it to an auth file",
		Long: `Create an API key, add its hash to the auth file, and print the key. It cannot
be shown again. The file and the user are created if necessary. The user's other
keys stay valid until you delete them with 'lkactor key delete'.

If the output goes to a file that everyone can read, the file is made private.`,
		Example: `  lkactor key create ops --auth-file auth.yaml --role admin > ops.key
  lkactor key create etl --auth-file auth.yaml --role user:exports/ > etl.key`,
		Args: cli.ExactArgs(1, "a user name"),
	}
	grants := cmd.Flags().StringArray("role", nil,
		"give the user `ROLE[:PREFIX]`: viewer, user or admin,\non all locks or those with a prefix; repeatable")
	out := cli.NewReporter(cmd)
	return authFileCommand(cmd, func(path string, args []string) error {
		roles, err := parseRoles(*grants)
		if err != nil {
			return cli.Exitf(cli.ExitUsage, "--role: %w", err)
		}
		if err := makePrivate(os.Stdout); err != nil {
			return cli.Exitf(cli.ExitConfig, "everyone can read the output file; choose another: %w", err)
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
	})
}

// A keyReport is an API key as list and delete print it.
type keyReport struct {
	User    string `json:"user"`
	ID      string `json:"id"`
	Created string `json:"created"` // empty if unknown
}

func reportKey(key authfile.Key) keyReport {
	report := keyReport{User: key.User, ID: key.ID}
	if !key.Created.IsZero() {
		report.Created = key.Created.Format(time.RFC3339)
	}
	return report
}

func newKeyList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the API keys in an auth file",
		Long:    "List the API keys in an auth file. A key's ID is the start of its SHA-256 hash.",
		Example: "  lkactor key list --auth-file auth.yaml",
		Args:    cli.ExactArgs(0, "no arguments"),
	}
	out := cli.NewReporter(cmd)
	return authFileCommand(cmd, func(path string, _ []string) error {
		data, err := usertext.ReadFile(path)
		if err != nil {
			return cli.Exitf(cli.ExitConfig, "--auth-file: %w", err)
		}
		keys, err := authfile.ListKeys(data)
		if err != nil {
			return cli.Exitf(cli.ExitConfig, "%s: %w", path, err)
		}
		var reports []keyReport
		for _, key := range keys {
			reports = append(reports, reportKey(key))
		}
		return cli.Table[keyReport]{
			Header: []string{"USER", "ID", "CREATED"},
			Rows: func(key keyReport) [][]string {
				return [][]string{{cli.Cell(key.User), key.ID, key.Created}}
			},
			Empty: "There are no API keys.",
		}.Print(out, reports)
	})
}

func newKeyDelete() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "delete USER [ID]",
		Short: "Delete an API key from an auth file",
		Long: `Delete an API key from the auth file. If the user has several keys, add an ID
from 'lkactor key list'. The user's roles and quota stay in the file. A server
rejects the key once it has reloaded the file, even if no other key is left.`,
		Example: `  lkactor key delete etl --auth-file auth.yaml
  lkactor key delete etl 5d41402abc4b --auth-file auth.yaml`,
		Args: cobra.RangeArgs(1, 2),
	}
	out := cli.NewReporter(cmd)
	return authFileCommand(cmd, func(path string, args []string) error {
		if _, err := os.Stat(path); err != nil {
			return cli.Exitf(cli.ExitConfig, "--auth-file: %w", err)
		}
		var id string
		if len(args) > 1 {
			id = args[1]
		}
		var key authfile.Key
		err := updateFile(path, func(old []byte) (updated []byte, err error) {
			key, updated, err = authfile.DeleteKey(old, args[0], id)
			return updated, err
		})
		if err != nil {
			return cli.Exitf(cli.ExitConfig, "%s: %w", path, err)
		}
		return out.Print(reportKey(key), "Deleted key %s of %s. Give every member the new auth file.", key.ID, key.User)
	})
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

// updateFile atomically and durably replaces the contents of a file, keeping its mode and owner. A
// missing file counts as empty.
func updateFile(path string, update func([]byte) ([]byte, error)) error {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	if err := replaceFile(path, update); err != nil {
		return err
	}
	return syncDir(filepath.Dir(path))
}

// replaceFile renames an updated copy over a file. The copy has a fixed name, so that a concurrent
// update fails instead of being lost.
func replaceFile(path string, update func([]byte) ([]byte, error)) (err error) {
	temp, err := os.OpenFile(path+".lock", os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("another command is updating the file; if not, delete %s.lock", path)
	}
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = temp.Close()
			_ = os.Remove(temp.Name())
		}
	}()

	data, err := usertext.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	data, err = update(data)
	if err != nil {
		return err
	}

	if info, err := os.Stat(path); err == nil {
		if err := copyOwner(temp, info); err != nil {
			return err
		}
		if err := temp.Chmod(info.Mode()); err != nil {
			return err
		}
	}
	if _, err := temp.Write(data); err != nil {
		return err
	}
	if err := temp.Sync(); err != nil {
		return err
	}
	if err := temp.Close(); err != nil {
		return err
	}
	return os.Rename(temp.Name(), path)
}
