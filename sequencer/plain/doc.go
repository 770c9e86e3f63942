// Package plain is the part of the engine that defines the [Operation] and [Result] of a plain log.
// A plain log is a list of operations that "lkactor replay" runs. The operations bring their own
// timestamps, in seconds, and their clients are only names, without sessions. The package is
// plumbing, with no compatibility promise.
//
// Package oplog reads and writes them as JSON, and package machine runs them. They are a package of
// their own so that neither of those depends on the other. Rule numbers such as R3 refer to
// docs/reference/rules.md.
package plain
