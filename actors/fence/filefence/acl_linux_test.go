package filefence

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestGroupDoesNotGetTheMaskOfAnACL(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o002))
	// acl returns the attribute for "user::rwx,user:4321:rwx,group::GROUP,mask::rwx,other::---".
	acl := func(group uint16) []byte {
		data := binary.LittleEndian.AppendUint32(nil, 2)
		for _, entry := range [][2]uint16{{0x01, 7}, {0x02, 7}, {0x04, group}, {0x10, 7}, {0x20, 0}} {
			data = binary.LittleEndian.AppendUint16(data, entry[0])
			data = binary.LittleEndian.AppendUint16(data, entry[1])
			data = binary.LittleEndian.AppendUint32(data, 4321)
		}
		return data
	}
	for name, test := range map[string]struct {
		group      uint16
		hasDefault bool
		want       os.FileMode
	}{
		"readers":          {5, false, 0o644},
		"publishers":       {7, false, 0o664},
		"inherited by all": {5, true, 0o660}, // the group's bits are the mask, which user 4321 needs
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			check(t, syscall.Setxattr(root, "system.posix_acl_access", acl(test.group), 0))
			if test.hasDefault {
				check(t, syscall.Setxattr(root, "system.posix_acl_default", acl(test.group), 0))
			}
			publishEveryKind(t, New(root))
			tokens, err := filepath.Glob(filepath.Join(root, hiddenDir, "*", "token"))
			if len(tokens) == 0 {
				t.Fatalf("found no token: %v", err)
			}
			wantPerm(t, tokens[0], test.want)
			check(t, New(root).Directory(t.Context(), "s", 9, "made", func(dir string) error {
				return os.WriteFile(filepath.Join(dir, "file"), nil, 0o666)
			}))
			wantPerm(t, filepath.Join(root, "made/file"), test.want)
		})
	}
}
