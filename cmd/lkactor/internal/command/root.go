package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"
)

// Run runs lkactor with the arguments of a command line, its name not among
// them, and answers its exit code. It may be called by a test as well as by
// main.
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
	// Whatever kept a command from starting was in the command line.
	if err != nil && !started {
		err = &usageError{err, cmd.CommandPath()}
	}
	if out.failed != nil {
		err = &outputError{out.failed}
	}
	if silent := (*codeError)(nil); err != nil && (!errors.As(err, &silent) || silent.err != nil) {
		say(stderr, message(err))
	}
	code := exitCode(err)
	if (code == ExitUsage || code == ExitData) && onlyTells(cmd.Name()) {
		code = ExitUnreadable
	}
	return code
}

// onlyTells reports whether a command exits with ExitUnreadable instead of ExitUsage or ExitData.
func onlyTells(name string) bool {
	return slices.Contains([]string{"lkactor", "replay", "version"}, name)
}

// output is stdout. It remembers that something could not be written to it, however the
// command took that.
type output struct {
	io.Writer
	failed error
}

// Write implements io.Writer.
func (o *output) Write(text []byte) (int, error) {
	n, err := o.Writer.Write(text)
	if o.failed == nil {
		o.failed = err
	}
	return n, err
}

func newRoot() *cobra.Command {
	root := &cobra.Command{
		Use:   "lkactor",
		Short: "Locks with leases, queues and fencing tokens, on actors",
		Long: `serve is a lock server for a fleet of jobs, run runs a command under a lock, and locks and why show who holds what, and who waits for whom.

check finds faults in the log of any lock service.

replay and explain take the log of lock operations of an incident. Every operation gets exactly one
result, worked out by the same engine; equal logs give equal results, to the byte.`,
		CompletionOptions: cobra.CompletionOptions{HiddenDefaultCmd: true},
		SilenceErrors:     true, // Run prints them
		SilenceUsage:      true,
	}
	root.AddCommand(newServe(), newKey(), newLocks(), newWhy(), newRevoke(), newCluster(), newBackup(), newRestore(), newVerify(), newMCP(), newCheck(), newReplay(), newExplain(), newVersion())
	root.AddCommand(newPublish(), newResolve())
	root.AddCommand(withUnix()...)
	return root
}

// takes makes a check of the number of arguments.
func takes(n int, what string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != n {
			return fmt.Errorf("%s takes %s, not %d", cmd.Name(), what, len(args))
		}
		return nil
	}
}
