// Package envtest supports lkactor's own tests and benchmarks by isolating them from the user's
// environment variables. The package is plumbing, with no compatibility promise.
package envtest

import (
	"os"
	"regexp"
	"strings"
)

// proxies has the proxy variables that Clear has unset, as "name=value".
var proxies []string

// Clear unsets the variables that name a proxy, or that configure lkactor or a program that the
// tests run. They could change a result, or point a test at one of the user's services. It also
// keeps servers from remembering their data directories in the user's home.
//
// Call it from TestMain, because package net/http reads the proxy variables only once. It then also
// runs in a test binary that is started as a child, so a variable that selects the child's role
// must not begin with LKACTOR_.
func Clear() {
	setting := regexp.MustCompile(`^(LKACTOR_|AWS_|MINIO_|ETCD_|OTEL_|PG|MYSQL_|KUBE|GOGC$)`)
	for _, entry := range os.Environ() {
		name, _, _ := strings.Cut(entry, "=")
		isProxy := strings.HasSuffix(strings.ToUpper(name), "_PROXY")
		if isProxy {
			proxies = append(proxies, entry)
		}
		if isProxy || setting.MatchString(name) {
			_ = os.Unsetenv(name) // it fails only for an invalid name
		}
	}
	_ = os.Setenv("XDG_STATE_HOME", os.DevNull)
}

// WithProxy returns the current environment and the user's proxy variables. It is for the go
// command, which may have to download modules.
func WithProxy() []string { return append(os.Environ(), proxies...) }
