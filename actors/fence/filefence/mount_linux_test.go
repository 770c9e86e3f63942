package filefence

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/leasekeeper/lkactor/actors/fence"
)

// mountedDisk reports the given file system type.
type mountedDisk struct {
	unsyncedDisk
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
