package command

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"
)

// Run runs lkactor with the given arguments, which exclude the program's name, and returns its exit
// code.
func Run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	started := false
	root := newRoot()
	root.PersistentPreRun = func(*cobra.Command, []string) { started = true }
	root.SetArgs(args)
	root.SetIn(stdin)
	out := &output{Writer: stdout}
	root.SetOut(out)
	root.SetErr(stderr)
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil && len(args) == 0 {
		err = errors.New("no command")
	}
	if err != nil && !started {
		err = &usageError{err, cmd.CommandPath()}
	}
	if out.failed != nil {
		err = &outputError{out.failed}
	}
	if silent := (*codeError)(nil); err != nil && (!errors.As(err, &silent) || silent.err != nil) {
		printLine(stderr, errorMessage(err))
	}
	code := exitCode(err)
	if (code == ExitUsage || code == ExitData) && cmd.Name() == "replay" {
		code = ExitUnreadable
	}
	return code
}

// An output wraps standard output and records the first write error, so that it is not lost if the
// command ignores it.
type output struct {
	io.Writer
	failed error
}

func (o *output) Write(text []byte) (int, error) {
	n, err := o.Writer.Write(text)
	if o.failed == nil {
		o.failed = err
	}
	return n, err
}

func init() { cobra.EnableCommandSorting = false } // the help lists the most useful commands first

func newRoot() *cobra.Command {
	root := &cobra.Command{
		Use:  "lkactor",
		Long: "lkactor is a lock service for batch jobs, with leases and fencing tokens.",
		Example: `  lkactor demo
  lkactor serve
  lkactor run --lock exports/daily -- ./export.sh
  lkactor locks`,
		CompletionOptions: cobra.CompletionOptions{HiddenDefaultCmd: true},
		SilenceErrors:     true, // Run prints them
		SilenceUsage:      true,
	}
	group := func(title string, commands ...*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
		for _, cmd := range commands {
			cmd.GroupID = title
		}
		root.AddCommand(commands...)
	}
	group("Run jobs", append(unixCommands(), newPublish(), newResolve(), newMCP())...)
	group("Inspect and unblock", newLocks(), newSessions(), newWhy(), newWatch(), newRevoke())
	group("Operate the service", newServe(), newCluster(), newKey(), newBackup(), newRestore(), newVerify())
	group("Investigate incidents", newCheck(), newExplain(), newReplay())
	root.AddCommand(newDemo(), newVersion())
	root.AddCommand(&cobra.Command{Use: "exit-codes", Short: "The exit codes of all commands", Long: exitCodesHelp})
	return root
}

// exactArgs is like cobra.ExactArgs, but its error message includes a description of the expected
// arguments, such as "one backup file".
func exactArgs(n int, what string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != n {
			return fmt.Errorf("%s takes %s, not %d", cmd.Name(), what, len(args))
		}
		return nil
	}
}
