// Package envtest supports lkactor's own tests and benchmarks by isolating them from the user's
// environment variables. The package is plumbing, with no compatibility promise.
package envtest

import (
	"os"
	"regexp"
	"slices"
	"strings"
)

// settings matches the variables that name a proxy, or that configure lkactor or a program that the
// tests run.
var settings = regexp.MustCompile(`^(LKACTOR_|AWS_|MINIO_|ETCD_|OTEL_|PG|MYSQL_|KUBE)|(?i:_proxy)$`)

var original = os.Environ()

// Clear unsets the variables that could change the result of a test, or point it at one of the
// user's services. Call it from TestMain, because package net/http reads the proxy's variables only
// once. A test binary that also acts as a child process must not call it in that role.
func Clear() {
	for _, entry := range os.Environ() {
		name, _, _ := strings.Cut(entry, "=")
		if settings.MatchString(name) {
			_ = os.Unsetenv(name) // it fails only for an invalid name
		}
	}
}

// Original returns the environment with which the process started. It is for the go command, which
// may need the user's proxy to download modules.
func Original() []string { return slices.Clone(original) }
