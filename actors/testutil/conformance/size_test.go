//go:build !integration

package conformance

// fullSize reports whether to run all random logs instead of a sample.
const fullSize = false
