//go:build integration

package conformance

const fullSize = true
