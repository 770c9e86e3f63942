//go:build unix && !linux

package sqltest

import "syscall"

// killWithParent is not supported on this platform, so a killed test leaves its servers running.
func killWithParent(*syscall.SysProcAttr) {}
