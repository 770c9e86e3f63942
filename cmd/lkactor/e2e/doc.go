// Package e2e has lkactor's own tests that run the program, with real processes, signals, files and
// sockets.
//
// The tests that need only Go run by default. The others need the integration tag, Linux, and the
// programs that .ci/run installs:
//
//	go test ./cmd/lkactor/e2e
//	go test -tags integration ./cmd/lkactor/e2e
package e2e
