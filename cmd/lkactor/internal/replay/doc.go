// Package replay implements "lkactor replay", which runs a plain log or a history file against a
// fresh engine and prints the results.
package replay
