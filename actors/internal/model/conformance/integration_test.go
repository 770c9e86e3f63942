//go:build integration

package conformance

func init() { fullSize = true }
