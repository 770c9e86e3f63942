//go:build !unix

package filefence

import "errors"

// touch is not needed on this platform, because it does not support publishing.
func touch(string) error { return errors.ErrUnsupported }
