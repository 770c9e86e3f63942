//go:build unix

package run

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// sessionVariable names the session that renew and release act on.
const sessionVariable = "LKACTOR_SESSION"

// A variable is an environment variable that describes leases. An empty value means that it must be
// unset, because it may be left over from other leases.
type variable struct{ name, value string }

// leases returns the leases in name order.
func (h *heldLocks) leases() []Lease {
	var leases []Lease
	for _, l := range h.group.Leases() {
		entry := Lease{Lock: l.Lock(), Token: l.Token(), Shared: h.shared}
		if slot, ok := l.Slot(); ok {
			entry.Slot = &slot
		}
		leases = append(leases, entry)
	}
	return leases
}

// leaseVariables returns the variables that describe all the leases of a job. With several leases,
// only LKACTOR_LEASES is set. A script that was written for one lock then fails, instead of fencing
// its writes in the scope of another, where a stale job's token would still be the highest.
func leaseVariables(leases []Lease) []variable {
	var token, scope, slot string
	if len(leases) == 1 {
		only := leases[0]
		token = fmt.Sprint(only.Token)
		scope = only.Scope()
		if only.Slot != nil {
			slot = strconv.Itoa(*only.Slot)
		}
	}
	all, _ := json.Marshal(leases) // cannot fail for these types
	return []variable{
		{"LKACTOR_TOKEN", token},
		{"LKACTOR_SCOPE", scope},
		{"LKACTOR_SLOT", slot},
		{"LKACTOR_LEASES", string(all)},
	}
}

// variables returns the variables for a job that has the leases of a new session in addition to
// those of its parents. A new lease replaces a parent's lease on the same lock.
func (p parents) variables(session string, own []Lease) []variable {
	leases := slices.Concat(own, p.leases)
	slices.SortStableFunc(leases, func(a, b Lease) int { return strings.Compare(a.Lock, b.Lock) })
	leases = slices.CompactFunc(leases, func(a, b Lease) bool { return a.Lock == b.Lock })
	sessions := append(slices.Clip(p.sessions), session)
	return append(leaseVariables(leases), variable{pb.SessionsVariable, strings.Join(sessions, " ")})
}

// jobEnvironment returns the environment for the job of lkactor run.
func jobEnvironment(p parents, held *heldLocks) []string {
	variables := p.variables(held.session.ID(), held.leases())
	// The job must not be able to renew or release an enclosing session by accident.
	variables = append(variables, variable{name: sessionVariable})
	return environmentWith(variables)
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

// shellScript returns POSIX shell commands that set and unset variables.
func shellScript(variables []variable) string {
	var script strings.Builder
	for _, v := range variables {
		if v.value == "" {
			fmt.Fprintf(&script, "unset %s\n", v.name)
			continue
		}
		// Only the single quote itself is special between single quotes.
		fmt.Fprintf(&script, "export %s='%s'\n", v.name, strings.ReplaceAll(v.value, "'", `'\''`))
	}
	return script.String()
}
