// Package inspect implements the commands that show who holds and awaits locks (locks, sessions,
// why and watch), and revoke, which unblocks them.
package inspect
