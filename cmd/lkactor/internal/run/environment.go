//go:build unix

package run

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file builds the environment variables that tell a job about its leases: directly for
// "lkactor run", and as shell commands for "lkactor acquire". They include the leases of the job's
// parents.

// sessionVariable names the session of the acquire whose output was sourced last.
const sessionVariable = "LKACTOR_SESSION"

// A variable is an environment variable that describes leases. An empty value means that it must be
// unset, because it may be left over from other leases.
type variable struct{ name, value string }

// leases returns the leases in name order.
func (h *heldLocks) leases() []Lease {
	var leases []Lease
	for _, request := range h.locks {
		l := h.group.Lease(request.name)
		entry := Lease{Lock: l.Lock(), Token: l.Token(), Shared: request.shared}
		if slot, ok := l.Slot(); ok {
			entry.Slot = &slot
		}
		leases = append(leases, entry)
	}
	return leases
}

// singleLockVariables returns the variables that describe a job's only lease. With several leases,
// they are unset. A script that was written for one lock then fails, instead of fencing its writes
// in the scope of another, where a stale job's token would still be the highest.
func singleLockVariables(leases []Lease) []variable {
	var token, scope, slot string
	if len(leases) == 1 {
		only := leases[0]
		token = fmt.Sprint(only.Token)
		scope = only.Scope()
		if only.Slot != nil {
			slot = strconv.Itoa(*only.Slot)
		}
	}
	return []variable{
		{"LKACTOR_TOKEN", token},
		{"LKACTOR_SCOPE", scope},
		{"LKACTOR_SLOT", slot},
	}
}

// leasesWith returns a job's own leases and those of its parents, in name order. An own lease
// replaces a parent's lease on the same lock.
func (p parents) leasesWith(own []Lease) []Lease {
	leases := slices.Concat(own, p.leases)
	slices.SortStableFunc(leases, func(a, b Lease) int { return strings.Compare(a.Lock, b.Lock) })
	return slices.CompactFunc(leases, func(a, b Lease) bool { return a.Lock == b.Lock && a.File == b.File })
}

// sessionsWith returns the variable that lists the sessions of a job's parents, and its own.
func (p parents) sessionsWith(own string) variable {
	return variable{pb.SessionsVariable, strings.Join(append(slices.Clip(p.sessions), own), " ")}
}

// jobEnvironment returns the environment for the job of lkactor run. The caller must call
// removeLeaseFile once the job has ended.
func jobEnvironment(p parents, held *heldLocks) ([]string, error) {
	session := held.group.Session().ID()
	own := held.leases()
	list, err := p.listWith(session, own)
	if err != nil {
		return nil, err
	}
	variables := append(singleLockVariables(p.leasesWith(own)), list, p.sessionsWith(session))
	// The job must not be able to renew or release an enclosing session by accident.
	variables = append(variables, variable{name: sessionVariable})
	return environmentWith(variables), nil
}

// environmentWith returns the environment of this process, with variables set or unset.
func environmentWith(variables []variable) []string {
	env := os.Environ()
	for _, v := range variables {
		env = slices.DeleteFunc(env, func(entry string) bool {
			return strings.HasPrefix(entry, v.name+"=")
		})
		if v.value != "" {
			env = append(env, v.name+"="+v.value)
		}
	}
	return env
}

// shellScript returns the POSIX shell commands that acquire prints.
//
// A shell that has other sessions than those which acquire saw holds further locks. The commands
// then add to its lists instead of replacing them, and unset the variables of a single lock.
func (p parents) shellScript(session string, own []Lease) (string, error) {
	list, err := p.listWith(session, own)
	if err != nil {
		return "", err
	}
	leases := p.leasesWith(own)
	var script strings.Builder
	var names []string
	fmt.Fprintln(&script, variable{sessionVariable, session}.command())
	next := newAcquired(session, own)
	script.WriteString(next.script(p.shell.obsolete(next, p.ended)))
	for _, v := range singleLockVariables(leases) {
		fmt.Fprintln(&script, v.command())
		// The empty quotes keep a search for the name from finding the lines that unset it.
		names = append(names, strings.Replace(v.name, "_", "_''", 1))
	}
	unset := "unset " + strings.Join(names, " ")

	sessions := p.sessionsWith(session)
	seen := os.Getenv(sessions.name)
	fmt.Fprintf(&script, "case ${%s:-} in\n", sessions.name)
	fmt.Fprintf(&script, "''|%s|%s)\n%s\n%s\n;;\n",
		cli.ShellQuote(seen), cli.ShellQuote(sessions.value), list.command(), sessions.command())
	// The shell has sourced this output before, so its lists are complete.
	fmt.Fprintf(&script, "*%s*) %s ;;\n", cli.ShellQuote(session), unset)
	// Join the two JSON arrays, without the brackets between them.
	fmt.Fprintf(&script, "*)\n%s\n", unset)
	fmt.Fprintf(&script, "%s=${%[1]s:+,${%[1]s#?}}\n", list.name)
	fmt.Fprintf(&script, `export %s=%s"${%[1]s:-]}"`+"\n", list.name, cli.ShellQuote(strings.TrimSuffix(list.value, "]")))
	fmt.Fprintf(&script, `export %s=%s" $%[1]s"`+"\n;;\nesac\n", sessions.name, cli.ShellQuote(sessions.value))
	return script.String(), nil
}

// command returns the shell command that sets or unsets v.
func (v variable) command() string {
	if v.value == "" {
		return "unset " + v.name
	}
	return "export " + v.name + "=" + cli.ShellQuote(v.value)
}
