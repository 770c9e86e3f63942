package command

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/backup"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/demo"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/replay"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/inspect"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/intervene"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/membership"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/publish"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/run"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/serve"
)

// Main runs lkactor with the arguments, streams and signals of this process, and exits.
func Main() {
	signals := []os.Signal{syscall.SIGTERM}
	if !signal.Ignored(os.Interrupt) { // shells start background commands with SIGINT ignored
		signals = append(signals, os.Interrupt)
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	caught := make(chan os.Signal, 1)
	signal.Notify(caught, signals...)
	go func() {
		first := <-caught
		cancel(cli.SignalError{Signal: first})
		signal.Stop(caught) // a second signal terminates the process immediately
	}()
	os.Exit(Run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// Run runs lkactor with the given arguments, which exclude the program's name, and returns its exit
// code.
func Run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	// Cobra checks the command line before it starts a command, so any earlier error is a usage
	// error.
	started := false
	root := newRoot()
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		err := cli.CheckSettings(cmd, args)
		started = err == nil
		return err
	}
	root.SetArgs(args)
	root.SetIn(stdin)
	out := &cli.Output{Writer: stdout}
	root.SetOut(out)
	root.SetErr(stderr)
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil && len(args) == 0 {
		err = errors.New("no command")
	}
	if err != nil && !started {
		// A carriage return may be the reason why a flag could not be parsed.
		err = cmp.Or(cli.CheckSettings(cmd, args), err)
		// Cobra indents its suggestions with a tab, which would be escaped like any control character.
		err = errors.New(strings.ReplaceAll(err.Error(), "\n\t", "\n  "))
		err = &cli.UsageError{Err: err, Path: cmd.CommandPath()}
	}
	if out.Failed != nil {
		err = &cli.OutputError{Err: out.Failed}
	}
	if err != nil && !isSilent(err) {
		cli.PrintLine(stderr, cli.ErrorMessage(err))
	}
	code := cli.ExitCode(err)
	if code != cli.ExitOK {
		run.FailEval(cmd, stdout, code)
	}
	badInput := code == cli.ExitUsage || code == cli.ExitData
	if badInput && cmd.Name() == "replay" {
		return cli.ExitUnreadable
	}
	return code
}

// isSilent reports whether err only carries an exit code, and has no message to print.
func isSilent(err error) bool {
	codeErr, ok := errors.AsType[*cli.CodeError](err)
	return ok && codeErr.Err == nil
}

func init() { cobra.EnableCommandSorting = false } // the help lists the most useful commands first

func newRoot() *cobra.Command {
	root := &cobra.Command{
		Use:  "lkactor",
		Long: "lkactor is a lock service for batch jobs, with leases and fencing tokens.",
		Example: `  lkactor demo
  lkactor serve
  lkactor run --lock exports/daily --name export -- ./export.sh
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
	// Each group has its own package, so that the help leads a reader to a command's code.
	group("Run jobs", run.Commands()...)
	group("Publish results", publish.NewPublish(), publish.NewResolve())
	group("Inspect", inspect.NewLocks(), inspect.NewSessions(), inspect.NewWhy(), inspect.NewWatch())
	group("Intervene", intervene.NewRevoke(), intervene.NewPool(), intervene.NewOnce(), intervene.NewLatest())
	group("Serve", serve.NewServe())
	group("Administer members and users", membership.NewCluster(), membership.NewKey())
	group("Back up and restore", backup.NewBackup(), backup.NewRestore(), backup.NewVerify())
	group("Investigate incidents", incident.NewCheck(), incident.NewExplain(), incident.NewJobs(), replay.NewCommand())
	root.AddCommand(demo.NewCommand(), newVersion())
	root.AddCommand(&cobra.Command{Use: "exit-codes", Short: "The exit codes of all commands", Long: cli.ExitCodesHelp})
	addVersionFlag(root)
	cli.UseDecimalFlags(root)
	cli.ShowSwitchesBriefly(root)
	return root
}
