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
// WithLock is shorthand for [Client.Run], which takes a [Job] with several locks, a name and a limit
// on the wait. Package job runs the same jobs as actors. Open a [Session] of your own only for a
// lease that does not begin and end with a function.
//
// A lease can be lost at any time, so stop when the context is canceled, and pass [Lease.Token] to
// the store that holds the data.
//
// Calls are retried until the service responds or their context is done. The exceptions are
// [Client.Write] and [Client.Delete], which are not idempotent.
//
// See docs/reference/rules.md for the exact rules, and docs/reference/protocol.md for the steps
// that the client follows.
package client
