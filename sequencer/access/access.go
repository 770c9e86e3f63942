// Package access is the part of the engine that defines users, their roles and their quotas. See
// docs/guides/users.md. The package is plumbing, with no compatibility promise.
//
// None of these is replicated: they travel with each call, and the log records only the user's
// name. Changing them therefore never changes the result of a logged command.
//
// The public API has aliases for User, Role and Quota, which expose their methods. What only the
// engine and the server call is therefore a function.
package access

import (
	"fmt"
	"slices"
	"strings"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// Redacted replaces the name of a lock or session that the user may not see.
const Redacted = "(redacted)"

// A User is the authenticated sender of a request. It must not be modified once it is in use.
type User struct {
	// Name identifies the owner of a session and the author of a revocation. It must be valid
	// UTF-8.
	Name string
	// Roles maps lock-name prefixes to roles. The highest role among the matching prefixes applies.
	// A role on the empty prefix also covers calls about the whole cluster.
	Roles map[string]Role
	// Quota limits the user's resources. A zero field selects the engine's setting.
	Quota Quota
}

// Local returns the sender of unauthenticated requests: an admin without a name.
func Local() *User { return &User{Roles: map[string]Role{"": RoleAdmin}} }

// A Role is a set of permissions. Each role includes the ones before it.
type Role uint8

const (
	// RoleNone permits nothing.
	RoleNone Role = iota
	// RoleViewer may inspect locks, sessions and events.
	RoleViewer
	// RoleUser may also open sessions, acquire locks and use the store.
	RoleUser
	// RoleAdmin may also revoke leases and resize pools.
	RoleAdmin
)

var roleNames = []string{"none", "viewer", "user", "admin"}

// String returns "none", "viewer", "user" or "admin".
func (r Role) String() string { return roleNames[r] }

// ParseRole returns the role named "viewer", "user" or "admin".
func ParseRole(name string) (Role, error) {
	if i := slices.Index(roleNames, name); i > int(RoleNone) {
		return Role(i), nil
	}
	return RoleNone, fmt.Errorf("unknown role %q: use viewer, user or admin", name)
}

// Has reports whether u has at least the given role on a lock or, if lock is empty, on the cluster.
func (u *User) Has(role Role, lock string) bool {
	for prefix, r := range u.Roles {
		if r >= role && strings.HasPrefix(lock, prefix) {
			return true
		}
	}
	return false
}

// Require is like [User.Has], but returns a REASON_PERMISSION_DENIED error instead of false.
func Require(u *User, role Role, lock string) *pb.Error {
	switch {
	case u.Has(role, lock):
		return nil
	case lock == "":
		return u.deny(role, "the empty prefix")
	}
	return u.deny(role, fmt.Sprintf("lock %.200q", lock))
}

// RequireAny returns a REASON_PERMISSION_DENIED error unless u has at least the given role on some
// prefix.
func RequireAny(u *User, role Role) *pb.Error {
	for _, r := range u.Roles {
		if r >= role {
			return nil
		}
	}
	return u.deny(role, "any prefix")
}

func (u *User) deny(role Role, where string) *pb.Error {
	return pb.Errorf(pb.Reason_REASON_PERMISSION_DENIED,
		"permission denied: %q does not have the %v role on %s", u.Name, role, where)
}

// Visible narrows prefix to the locks that u may see. The result is a sorted list of disjoint
// prefixes.
func Visible(u *User, prefix string) []string {
	if u.Has(RoleViewer, prefix) {
		return []string{prefix}
	}
	var visible []string
	for p, role := range u.Roles {
		if role < RoleViewer || !strings.HasPrefix(p, prefix) {
			continue
		}
		// p is not empty, because a role on the empty prefix would have covered prefix above.
		coveredByShorter := u.Has(RoleViewer, p[:len(p)-1])
		if !coveredByShorter {
			visible = append(visible, p)
		}
	}
	slices.Sort(visible)
	return visible
}
