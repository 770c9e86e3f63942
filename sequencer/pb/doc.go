// Package pb is the part of the engine that defines its wire schema: requests and responses, the
// network API, log entries and snapshots. The network API (lock.proto, admin.proto and types.proto)
// only gains calls, fields and enum values. The rest of the package is plumbing, with no
// compatibility promise: the Go types of log entries and snapshots, and the hand-written helpers.
//
// Package client has aliases for the messages that it exposes, so a program imports pb only to send
// requests to an engine's PID or to call the network API itself. The definitions are in the
// directory lkactor/v1, and docs/reference/protocol.md explains how a client uses them. Rule
// numbers such as N4 refer to docs/reference/rules.md.
package pb

//go:generate go run github.com/bufbuild/buf/cmd/buf@v1.75.0 generate
