//go:build !(linux || darwin || freebsd)

package filefence

// remoteType cannot detect network file systems on this platform.
func (posix) remoteType(string) (string, error) { return "", nil }
