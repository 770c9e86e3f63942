//go:build !linux

package filefence

// aclDeniesGroup returns false, because ACLs are only read on Linux.
func aclDeniesGroup(string) bool { return false }
