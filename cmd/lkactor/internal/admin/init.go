package admin

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/certs"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

const membersUsage = "`LIST` of all members: a=HOST,b=HOST,c=HOST"

func newInit() *cobra.Command {
	var list []string
	cmd := &cobra.Command{
		Use:   "init DIR --members LIST",
		Short: "Create the files for a secure cluster or server",
		Long: `Create a folder in DIR for each member, with its certificates, auth file and
environment file. The folder admin gets the keys of the CAs, an admin's API key
and a client environment. Nothing is overwritten.

HOST is the name or IP address at which members and clients reach a member. It
listens on port 7421 for members and on 7411 for clients, and further members on
the same host get the next ports. All loopback addresses count as one host. With
HOST:PORT, it listens on PORT for members and on PORT-10 for clients.`,
		Example: `  lkactor cluster init locks --members a=locks-1,b=locks-2,c=locks-3
  lkactor cluster init trial --members a=localhost,b=localhost,c=localhost
  lkactor cluster init single --members a=locks.example.com`,
		Args: cli.ExactArgs(1, "one directory"),
	}
	cmd.Flags().StringArrayVar(&list, "members", nil, membersUsage)
	out := cli.NewReporter(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		if len(list) == 0 {
			return cli.Exitf(cli.ExitUsage, "--members is required, such as --members a=HOST,b=HOST,c=HOST")
		}
		members, err := parseMembers(strings.Join(list, ","), nil)
		if err != nil {
			return cli.Exitf(cli.ExitUsage, "--members: %w", err)
		}
		s, err := createSetup(args[0], members)
		if err != nil {
			return &cli.CodeError{Code: cli.ExitConfig, Err: err}
		}
		return out.Print(s.fields(), "%s", s.stepsAfterInit())
	}
	return cmd
}

func newUpdate() *cobra.Command {
	var list []string
	cmd := &cobra.Command{
		Use:   "update DIR",
		Short: "Renew the certificates from init, or change its members",
		Long: `Give every member in DIR new certificates from the same CAs. A running member
loads them without a restart.

With --members, also create the folders of new members and write the new list
to the environment files. Other settings in those files are kept. This changes
only files: 'lkactor cluster add' and 'remove' change the running cluster.`,
		Example: `  lkactor cluster update locks
  lkactor cluster update locks --members a=locks-1,b=locks-2,d=locks-4`,
		Args: cli.ExactArgs(1, "one directory"),
	}
	cmd.Flags().StringArrayVar(&list, "members", nil, membersUsage)
	out := cli.NewReporter(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		s, err := readSetup(args[0])
		if err != nil {
			return &cli.CodeError{Code: cli.ExitConfig, Err: err}
		}
		previous := s.members
		if len(list) > 0 {
			s.members, err = parseMembers(strings.Join(list, ","), previous)
			if err != nil {
				return cli.Exitf(cli.ExitUsage, "--members: %w", err)
			}
			if err := checkOverlap(previous, s.members); err != nil {
				return cli.Exitf(cli.ExitUsage, "--members: %w", err)
			}
			if err := s.checkNoReturn(previous); err != nil {
				return cli.Exitf(cli.ExitUsage, "--members: %w", err)
			}
		}
		if err := s.write(); err != nil {
			return &cli.CodeError{Code: cli.ExitConfig, Err: err}
		}
		return out.Print(s.fields(), "%s", s.stepsAfterUpdate(previous))
	}
	return cmd
}

// checkNoReturn returns an error if a member that is not in previous has settings from an earlier
// list. The operator would otherwise restart servers before the cluster refuses the name.
func (s *setup) checkNoReturn(previous []member) error {
	for _, m := range s.members {
		envPath := filepath.Join(s.dir, m.name, memberEnvFile)
		_, err := os.Stat(envPath)
		if err == nil && !hasName(previous, m.name) {
			return fmt.Errorf("%q was in an earlier list, and a cluster refuses a name that it has removed; choose "+
				"another name, or if this cluster has not removed it, move %s aside and try again", m.name, envPath)
		}
	}
	return nil
}

// fields returns the result for --json.
func (s *setup) fields() cli.Fields {
	var members []cli.Fields
	for _, m := range s.members {
		members = append(members, cli.Fields{
			"name":          m.name,
			"address":       m.address(),
			"clientAddress": m.clientAddress(),
		})
	}
	return cli.Fields{"dir": s.dir, "members": members}
}

func (s *setup) startCommand(m member) string {
	dir := shellQuote(filepath.Join(s.dir, m.name))
	command := fmt.Sprintf("(cd %s && env $(cat %s) lkactor serve)", dir, memberEnvFile)
	if m.isLoopback() {
		return command
	}
	return command + "  # on " + m.host
}

func (s *setup) stepsAfterInit() string {
	start := "Copy each member's folder to its machine, and start the member there:"
	if s.members[0].isLoopback() {
		start = "Start each member in its own terminal:"
	}
	lines := []string{
		fmt.Sprintf("Wrote %s. Keep %s private: it controls every lock.", s.dir, s.adminPath("")),
		"The members reach each other at " + formatMembers(s.members) + ".",
		"",
		"1. " + start,
	}
	for _, m := range s.members {
		lines = append(lines, "     "+s.startCommand(m))
	}
	envPath := s.adminPath(clientEnvFile)
	lines = append(lines,
		"2. Connect as the admin:",
		"     . "+shellQuote(envPath),
		"     lkactor cluster status",
		"3. Create an API key for your jobs, and copy the auth file to every member:",
		"     lkactor key create jobs --role user --auth-file "+shellQuote(s.adminPath(authFile)))
	return strings.Join(lines, "\n")
}

func (s *setup) stepsAfterUpdate(previous []member) string {
	lines := []string{"Wrote new certificates to " + s.dir + ". Copy each member's *.pem and *.key to its machine."}
	switch {
	case len(previous) > 1 && len(s.members) == 1:
		// Without a list, a member that has lost its disk would not notice the others.
		lines = append(lines, "Copy "+memberEnvFile+" too, but only after the other members have been removed.")
	case !slices.Equal(previous, s.members):
		lines = append(lines, "The list has changed, so copy "+memberEnvFile+" too, and a new member's whole folder.")
	}

	var changes []string
	for _, m := range s.members {
		if slices.Contains(previous, m) {
			continue
		}
		action := "add"
		if hasName(previous, m.name) {
			action = "replace"
		}
		lines = append(lines, "Start "+m.name+" on an empty data directory:", "  "+s.startCommand(m))
		address := shellQuote(m.address())
		changes = append(changes, fmt.Sprintf("  lkactor cluster %s %s %s", action, m.name, address))
	}
	if len(previous) == 1 && len(s.members) > 1 {
		// With the full list, it serves nothing until the others have answered.
		lines = append(lines, "Restart "+previous[0].name+" only once they are running, so that it accepts them.")
	}

	var removed []string
	for _, m := range previous {
		if !hasName(s.members, m.name) {
			changes = append(changes, "  lkactor cluster remove "+m.name)
			removed = append(removed, m.name)
		}
	}

	if len(changes) > 0 {
		envPath := s.adminPath(clientEnvFile)
		lines = append(lines, "Then change the running cluster:", "  . "+shellQuote(envPath))
		lines = append(lines, changes...)
	}
	if len(removed) > 0 {
		lines = append(lines, "The leader cannot be removed; use 'lkactor cluster transfer-leader' first.")
	}
	for _, name := range removed {
		key := filepath.Join(name, certs.KeyFile)
		lines = append(lines, "Finally, stop "+name+" and destroy every copy of "+key+
			", because it can still act as a member.")
	}
	return strings.Join(lines, "\n")
}
