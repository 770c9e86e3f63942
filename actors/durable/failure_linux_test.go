//go:build integration

package durable

import (
	"path/filepath"
	"syscall"
	"testing"
)

func TestP1_FullDisk(t *testing.T) {
	if testing.Short() {
		t.Skip("needs root")
	}
	t.Parallel()
	for name, subdir := range map[string]string{"log": ".", "history": historyDir} {
		t.Run(name, func(t *testing.T) {
			dir, options := tempDir(t), Options{History: subdir == historyDir}
			start(t, dir, options).stop()
			mount := filepath.Join(dir, subdir)
			if err := syscall.Mount("tmpfs", mount, "tmpfs", 0, "size=256k"); err != nil {
				t.Fatalf("mounting a small file system, which requires root: %v", err)
			}
			t.Cleanup(func() { must(t, syscall.Unmount(mount, syscall.MNT_DETACH)) })

			m := start(t, dir, options)
			session := m.openSession()
			acknowledged := m.acquireUntilFailure(session)
			wantError(t, m.awaitFailure(), syscall.ENOSPC.Error())

			must(t, syscall.Mount("", mount, "", syscall.MS_REMOUNT, "size=20m"))
			m = start(t, dir, options)
			m.wantLeases(session, acknowledged)
			if options.History {
				m.stopAndCheckHistory(1)
			}
		})
	}
}
