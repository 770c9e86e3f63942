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

// variables returns the variables that run and acquire share, given the enclosing sessions.
func (h *heldLocks) variables(parents []string) []variable {
	leases := h.leases()
	first := leases[0]
	slot := ""
	if first.Slot != nil {
		slot = strconv.Itoa(*first.Slot)
	}
	all, _ := json.Marshal(leases) // cannot fail for these types
	return []variable{
		{"LKACTOR_TOKEN", fmt.Sprint(first.Token)},
		{"LKACTOR_SCOPE", first.Scope()},
		{"LKACTOR_SLOT", slot},
		{"LKACTOR_LEASES", string(all)},
		{pb.SessionsVariable, strings.Join(append(parents, h.session.ID()), " ")},
	}
}

func parentSessions() []string { return strings.Fields(os.Getenv(pb.SessionsVariable)) }

// jobEnvironment returns the environment of this process plus the variables that describe leases.
func jobEnvironment(held *heldLocks) []string {
	// The job must not be able to renew or release an enclosing session by accident.
	variables := append(held.variables(parentSessions()), variable{name: sessionVariable})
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
