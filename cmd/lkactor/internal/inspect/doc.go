// Package inspect implements the commands that show the holders and waiters of locks: locks,
// sessions, why and watch. They change nothing; the remedies that why prints are commands of
// package intervene.
package inspect
