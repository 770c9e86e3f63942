//go:build !linux

package replay

func isAddressSpaceLimited() bool { return false }
