package filefence

import (
	"errors"
	"fmt"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/leasekeeper/lkactor/lockactor/fence"
)

// mountedDisk reports the given file system type.
type mountedDisk struct {
	posix
	magic uint32
}

func (d mountedDisk) remoteType(string) (string, error) { return remoteTypeName(d.magic), nil }

func TestNetworkFileSystemIsRefused(t *testing.T) {
	for magic, want := range map[uint32]error{
		unix.NFS_SUPER_MAGIC:       fence.ErrUnsafeStore,
		unix.CIFS_SUPER_MAGIC:      fence.ErrUnsafeStore,
		unix.FUSE_SUPER_MAGIC:      fence.ErrUnsafeStore,
		unix.EXT4_SUPER_MAGIC:      nil,
		unix.OVERLAYFS_SUPER_MAGIC: nil,
	} {
		for _, kind := range kinds {
			p := &Publisher{root: newRoot(t), disk: mountedDisk{magic: magic}}
			if err := kind.publish(p, 1, "out", "new"); !errors.Is(err, want) {
				t.Errorf("%s on %#x: got %v, want %v", kind.name, magic, err, want)
			}
			if names, _ := readNames(p.root); want != nil && len(names) > 0 {
				t.Errorf("%s on %#x: created %q", kind.name, magic, names)
			}
		}
	}
}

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
		t.Skipf("cannot mount a FUSE file system: %v", err)
	}
	defer func() { check(t, unix.Unmount(dir, unix.MNT_DETACH)) }()
	if got, err := (posix{}).remoteType(dir); got != "FUSE" || err != nil {
		t.Errorf("got %q and %v, want FUSE", got, err)
	}
}
