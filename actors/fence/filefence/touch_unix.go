//go:build unix

package filefence

import "golang.org/x/sys/unix"

// touch sets the times of path to the current time. Unlike os.Chtimes, it does not follow a
// symbolic link, and it needs only write permission instead of ownership.
func touch(path string) error {
	return unix.UtimesNanoAt(unix.AT_FDCWD, path, nil, unix.AT_SYMLINK_NOFOLLOW)
}
