// Package inspect implements the commands that show the holders and waiters of locks (locks,
// sessions, why and watch), and revoke, which unblocks them.
package inspect
