// Package intervene implements the commands with which an operator overrides what jobs have done or
// asked for: revoke ends leases, pool resizes or pauses a semaphore, and once and latest edit the
// records that make jobs skip. The subcommands that list those sizes and records are here too.
package intervene
