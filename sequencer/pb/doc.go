// Package pb is the protobuf schema of the live engine: its requests and responses, the network
// API, log entries and snapshots. The definitions are in the directory lkactor/v1, and
// docs/reference/protocol.md explains how a client uses them.
package pb

//go:generate go run github.com/bufbuild/buf/cmd/buf@v1.75.0 generate
