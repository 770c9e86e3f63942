package membership

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/plumbing/certs"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

// This file implements "lkactor cluster init" and "update". They only write files (a setup, see
// folders.go) and print the steps that the operator must take next. They never contact a server.

const (
	membersUsage    = "`LIST` of all members: a=HOST,b=HOST,c=HOST"
	sharedNameUsage = "DNS `NAME` with the addresses of all members"
)

func newInit() *cobra.Command {
	var list []string
	var sharedName string
	cmd := &cobra.Command{
		Use:   "init DIR --members LIST",
		Short: "Create the files for a secure cluster or server",
		Long: `Create a folder in DIR for each member, with its certificates, auth file and
environment file. The folder admin gets the keys of the CAs, an admin's API key
and a client environment. Nothing is overwritten.

HOST is the name or IP address at which members and clients reach a member. It
listens on port 7421 for members and on 7411 for clients, and further members on
the same host get the next ports. All loopback addresses count as one host. With
HOST:PORT, it listens on PORT for members and on PORT-10 for clients.

Use --shared-name for a cluster on several machines, and give that name the
addresses of all members in your DNS. Every member's server certificate includes
it, so clients need no other name, and keep working when members are replaced.`,
		Example: `  lkactor cluster init locks --members a=locks-1,b=locks-2,c=locks-3 \
    --shared-name locks.example.com
  lkactor cluster init trial --members a=localhost,b=localhost,c=localhost
  lkactor cluster init one --members a=locks-1 --shared-name locks.example.com`,
		Args: cli.ExactArgs(1, "one directory"),
	}
	cmd.Flags().StringArrayVar(&list, "members", nil, membersUsage)
	cmd.Flags().StringVar(&sharedName, "shared-name", "", sharedNameUsage)
	out := cli.NewReporter(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		if len(list) == 0 {
			return cli.Exitf(cli.ExitUsage, "--members is required, such as --members a=HOST,b=HOST,c=HOST")
		}
		members, err := parseMembers(strings.Join(list, ","), nil)
		if err != nil {
			return cli.Exitf(cli.ExitUsage, "--members: %w", err)
		}
		if err := checkSharedName(sharedName, members); err != nil {
			return &cli.CodeError{Code: cli.ExitUsage, Err: err}
		}
		s, err := createSetup(args[0], members, sharedName)
		if err != nil {
			return &cli.CodeError{Code: cli.ExitConfig, Err: err}
		}
		return out.Print(s.fields(), "%s", s.stepsAfterInit())
	}
	return cmd
}

func newUpdate() *cobra.Command {
	var list []string
	var sharedName string
	cmd := &cobra.Command{
		Use:   "update DIR",
		Short: "Renew the certificates from init, or change its members",
		Long: `Give every member in DIR new certificates from the same CAs. A running member
loads them without a restart.

With --members, also create the folders of new members and write the new list
to the environment files. Other settings in those files are kept. This changes
only files: 'lkactor cluster add' and 'remove' change the running cluster.

With --shared-name, add a name for clients to every server certificate, as init
does. Later updates keep it. Copy the new certificates to the members before any
client uses the name.

To correct a host before the cluster has formed, edit DIR/admin/members and run
update. Then copy the files, restart every member, and load client.env again.

To replace most members, add the new members first, and remove the old members
in a later update. The new members could otherwise form a second cluster.

To shrink a cluster to a single server, remove the other members, and run update
with only that member. Its next restart closes the port for members.

To move a single server, stop it for good, write NAME=HOST to DIR/admin/members,
and run update. Copy its folder to the new host, move its data directory there,
and point the clients at it.

If the addresses of all members have changed, they cannot elect a leader. Make
the old addresses work again, or restore the cluster from a member's directory.`,
		Example: `  lkactor cluster update locks
  lkactor cluster update locks --members a=locks-1,b=locks-2,d=locks-4
  lkactor cluster update locks --shared-name locks.example.com`,
		Args: cli.ExactArgs(1, "one directory"),
	}
	cmd.Flags().StringArrayVar(&list, "members", nil, membersUsage)
	cmd.Flags().StringVar(&sharedName, "shared-name", "", sharedNameUsage)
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
			if err := s.checkOverlap(previous); err != nil {
				return cli.Exitf(cli.ExitUsage, "--members: %w", err)
			}
			if err := s.checkNoReturn(previous); err != nil {
				return cli.Exitf(cli.ExitUsage, "--members: %w", err)
			}
		}
		addsName := sharedName != "" && sharedName != s.sharedName
		if addsName && s.sharedName != "" {
			return cli.Exitf(cli.ExitUsage, "--shared-name: the cluster has the name %s, and jobs that use it would lose "+
				"their locks; once no client uses it, delete %s and try again", s.sharedName, s.adminPath(sharedNameFile))
		}
		if addsName {
			s.sharedName = sharedName
		}
		if err := checkSharedName(s.sharedName, s.members); err != nil {
			return &cli.CodeError{Code: cli.ExitUsage, Err: err}
		}
		if err := s.write(); err != nil {
			return &cli.CodeError{Code: cli.ExitConfig, Err: err}
		}
		return out.Print(s.fields(), "%s", s.stepsAfterUpdate(previous, addsName))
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

func (s *setup) sharedNameStep(members []member) string {
	return fmt.Sprintf("In your DNS, give %s the addresses of %s.\nClients can then use LKACTOR_SERVER=%s, as %s does.",
		s.sharedName, formatHosts(members), s.clientServers(), clientEnvFile)
}

func formatHosts(members []member) string {
	var hosts []string
	for _, m := range members {
		hosts = append(hosts, m.host)
	}
	return strings.Join(hosts, ", ")
}

// clientSteps returns the instructions for pointing the clients at a changed list of members.
func (s *setup) clientSteps() []string {
	variable := "  LKACTOR_SERVER=" + formatClientAddresses(s.members)
	const reason = "A running job keeps its old list, and loses its locks once those members are gone."
	if s.sharedName == "" {
		return []string{"Give every client the new list, and restart those that keep running:", variable, reason}
	}
	return []string{
		fmt.Sprintf("In your DNS, give %s only the addresses of %s, and wait for the record's TTL.",
			s.sharedName, formatHosts(s.members)),
		"If a client lists the members instead, give it the new list and restart it:",
		variable,
		reason,
	}
}

func (s *setup) stepsAfterInit() string {
	start := "Copy each member's folder to its machine, and start the member there:"
	if s.members[0].isLoopback() {
		start = "Start each member in its own terminal:"
	}
	lines := []string{
		fmt.Sprintf("Wrote %s. Keep %s private: it controls every lock.", s.dir, s.adminPath("")),
		"The members reach each other at " + formatMembers(s.members) + ".",
	}
	switch {
	case s.sharedName != "":
		lines = append(lines, s.sharedNameStep(s.members))
	case len(s.members) > 1 && !s.members[0].isLoopback():
		lines = append(lines, "Clients must list the members, and follow every change of them. To avoid that, run",
			"  lkactor cluster update "+shellQuote(s.dir)+" --shared-name NAME")
	}
	lines = append(lines, "", "1. "+start)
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

func (s *setup) stepsAfterUpdate(previous []member, addsName bool) string {
	lines := []string{"Wrote new certificates to " + s.dir + ". Copy each member's *.pem and *.key to its machine."}
	switch {
	case len(previous) > 1 && len(s.members) == 1:
		// The new settings have no member list. Without one, a member that has lost its disk would
		// not notice the others.
		lines = append(lines, "Copy "+memberEnvFile+" too, but only after the other members have been removed.")
	case !slices.Equal(previous, s.members):
		lines = append(lines, "The list has changed, so copy "+memberEnvFile+" too, and a new member's whole folder.")
	default:
		lines = append(lines, "If you have edited "+s.adminPath(membersFile)+", copy "+memberEnvFile+
			" too, and point the clients at the new hosts.")
	}
	if addsName {
		lines = append(lines, s.sharedNameStep(previous))
	}

	var additions []string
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
		additions = append(additions, fmt.Sprintf("  lkactor cluster %s %s %s", action, m.name, address))
	}
	if len(previous) == 1 && len(s.members) > 1 {
		// Once the old member has the full list, it serves nothing until the others have answered.
		lines = append(lines, "Restart "+previous[0].name+" only once they are running, so that it accepts them.")
	}

	var removed []string
	for _, m := range previous {
		if !hasName(s.members, m.name) {
			removed = append(removed, m.name)
		}
	}

	// The clients must know the new members before the old ones leave.
	loadEnv := "  . " + shellQuote(s.adminPath(clientEnvFile))
	if len(additions) > 0 {
		lines = append(lines, "Then change the running cluster:", loadEnv)
		lines = append(lines, additions...)
	}
	if len(additions) > 0 || len(removed) > 0 {
		lines = append(lines, s.clientSteps()...)
	}
	if len(removed) > 0 {
		lines = append(lines, "Only then remove the old members:", loadEnv)
		for _, name := range removed {
			lines = append(lines, "  lkactor cluster remove "+name)
		}
		lines = append(lines, "The leader cannot be removed; use 'lkactor cluster transfer-leader' first.")
	}
	for _, name := range removed {
		keys := filepath.Join(name, certs.KeyFile) + " and " + filepath.Join(name, "server.key")
		lines = append(lines, "Finally, stop "+name+" and destroy every copy of "+keys+
			", because their holder can still act as a member and collect API keys.")
	}
	return strings.Join(lines, "\n")
}
