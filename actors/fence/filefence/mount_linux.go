package filefence

import (
	"os"

	"golang.org/x/sys/unix"
)

// remoteType returns the type of the file system at path if it is a network or FUSE one, and
// otherwise "". Those do not guarantee the flock, rename and fsync that publishing relies on.
func (posix) remoteType(path string) (string, error) {
	var stat unix.Statfs_t
	if err := unix.Statfs(path, &stat); err != nil {
		return "", &os.PathError{Op: "statfs", Path: path, Err: err}
	}
	return remoteTypeName(uint32(stat.Type)), nil
}

// remoteTypeName returns the name of an unsafe file system type, and "" for any other type.
func remoteTypeName(magic uint32) string {
	switch magic {
	case unix.NFS_SUPER_MAGIC:
		return "NFS"
	case unix.SMB_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC:
		return "SMB"
	case unix.FUSE_SUPER_MAGIC: // sshfs, s3fs, GlusterFS, virtiofs and others
		return "FUSE"
	case unix.V9FS_MAGIC:
		return "9P"
	case unix.CEPH_SUPER_MAGIC:
		return "CephFS"
	case unix.AFS_SUPER_MAGIC, unix.AFS_FS_MAGIC:
		return "AFS"
	case unix.CODA_SUPER_MAGIC:
		return "Coda"
	case unix.OCFS2_SUPER_MAGIC:
		return "OCFS2"
	case 0x01161970:
		return "GFS2"
	case 0x0bd00bd0:
		return "Lustre"
	case 0x19830326:
		return "BeeGFS"
	case 0x47504653:
		return "GPFS"
	case 0x786f4256:
		return "vboxsf"
	}
	return ""
}
