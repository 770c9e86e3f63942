//go:build integration

package filefence

import (
	"fmt"
	"testing"

	"golang.org/x/sys/unix"
)

// The mount belongs to another user, so the kernel answers statfs without a FUSE daemon.
func TestFUSEMountIsDetected(t *testing.T) {
	dir := t.TempDir()
	if got, err := (posix{}).remoteType(dir); got != "" || err != nil {
		t.Fatalf("got %q and %v before mounting, want a local file system", got, err)
	}
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err == nil {
		options := fmt.Sprintf("fd=%d,rootmode=40000,user_id=%d,group_id=0", fd, unix.Getuid()+1)
		err = unix.Mount("test", dir, "fuse", 0, options)
		unix.Close(fd) // requests now fail instead of waiting for a daemon
	}
	if err != nil {
		t.Fatalf("cannot mount a FUSE file system, which requires root and /dev/fuse: %v", err)
	}
	defer func() { check(t, unix.Unmount(dir, unix.MNT_DETACH)) }()
	if got, err := (posix{}).remoteType(dir); got != "FUSE" || err != nil {
		t.Errorf("got %q and %v, want FUSE", got, err)
	}
}
