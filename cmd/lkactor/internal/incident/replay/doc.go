// Package replay implements "lkactor replay", which runs a plain log, a list of timestamped
// operations without sessions, against a fresh engine and prints the results.
package replay
