package filefence

import (
	"encoding/binary"
	"slices"
	"syscall"
)

// aclDeniesGroup reports whether an ACL that new entries do not inherit keeps the group of dir from
// writing to it. The mode does not show that, because its group bits are then the ACL's mask.
func aclDeniesGroup(dir string) bool {
	const (
		access, inherited     = "system.posix_acl_access", "system.posix_acl_default"
		headerSize, entrySize = 4, 8
		groupTag, write       = 0x04, 0x02
	)
	size, err := syscall.Getxattr(dir, access, nil)
	if err != nil || size < headerSize {
		return false
	}
	if n, err := syscall.Getxattr(dir, inherited, nil); err == nil && n > 0 {
		return false
	}
	acl := make([]byte, size)
	if n, err := syscall.Getxattr(dir, access, acl); err != nil || n != size {
		return true // it has just changed
	}
	for entry := range slices.Chunk(acl[headerSize:], entrySize) {
		if len(entry) == entrySize && binary.LittleEndian.Uint16(entry) == groupTag {
			return binary.LittleEndian.Uint16(entry[2:])&write == 0
		}
	}
	return true
}
