// Package scopes relates fencing scopes to their locks.
package scopes

import (
	"regexp"
	"slices"
)

var slotSuffix = regexp.MustCompile(`#[0-9]+$`) // the name of a lock cannot end like this

// IsSlot reports whether scope names a slot of a pool, and thus cannot be the name of a lock.
func IsSlot(scope string) bool { return slotSuffix.MatchString(scope) }

// Locks returns the locks of the scopes in tokens, in order. All slots of a pool are one lock.
func Locks[Token any](tokens map[string]Token) []string {
	var locks []string
	for scope := range tokens {
		locks = append(locks, slotSuffix.ReplaceAllString(scope, ""))
	}
	slices.Sort(locks)
	return slices.Compact(locks)
}
