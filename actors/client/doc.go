// Package client acquires locks from an lkactor engine or server.
//
// [Dial] returns a [Client] for a server, and Engine.Client in package actors returns one for an
// engine in the same process. Both behave alike and return the same errors. For a single lock,
// [Client.WithLock] is all that a job needs:
//
//	err := c.WithLock(ctx, "exports/daily", func(ctx context.Context, l *client.Lease) error {
//		return export(ctx, l.Token())
//	})
//
// Longer-lived jobs open a [Session], which sends keepalives in the background, and acquire a
// [Lease] for each lock. A lease can be lost at any time, so do the work under [Lease.Context] and
// pass [Lease.Token] to the store that holds the data.
//
// Calls are retried until the service responds or their context is done. The exceptions are
// [Client.Write] and [Client.Delete], which are not idempotent.
//
// See docs/reference/rules.md for the exact rules, and docs/reference/protocol.md for the steps
// that the client follows.
package client
