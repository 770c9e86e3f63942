// Package e2e tests lkactor as a program, with real processes, signals, files and sockets.
//
// The tests that need only Go run by default. The others need the integration tag, Linux, and the
// programs that .ci/run installs:
//
//	go test ./cmd/lkactor/e2e
//	go test -tags integration ./cmd/lkactor/e2e
package e2e
