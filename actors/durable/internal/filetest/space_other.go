//go:build !linux

package filetest

// freeBytes returns 0, because only Linux has memoryDir.
func freeBytes(string) uint64 { return 0 }
