// Package replay implements "lkactor replay", which runs a plain log against a fresh engine and
// prints the results.
package replay
