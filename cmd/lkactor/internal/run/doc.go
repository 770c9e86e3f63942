// Package run implements the commands that hold locks for a shell. "lkactor run" acquires locks,
// runs a job under them and releases them, and package guard stops that job before its leases
// expire. "lkactor acquire", "renew" and "release" hold locks across several commands, and
// "lkactor select" picks one of a job's locks. "lkactor guard" runs a job for a program that holds
// the locks itself. The commands work only on Unix.
package run
