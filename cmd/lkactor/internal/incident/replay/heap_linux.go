package replay

import "golang.org/x/sys/unix"

// isAddressSpaceLimited reports whether "ulimit -v" is set.
func isAddressSpaceLimited() bool {
	var limit unix.Rlimit
	return unix.Getrlimit(unix.RLIMIT_AS, &limit) == nil && limit.Cur != unix.RLIM_INFINITY
}
