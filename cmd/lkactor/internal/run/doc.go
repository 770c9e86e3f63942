// Package run implements "lkactor run", which acquires locks, runs a job under them and releases
// them. Package guard stops the job before its leases expire. The command exists only on Unix.
package run
