// Package skip decides, under a job's lock, whether its work should run. It implements the options
// Latest and Once for all Go clients.
//
// Jobs learn about each other through their sessions' metadata, and through three keys of the lock
// in the built-in store. The Python client uses the same ones, so they are part of the protocol;
// docs/reference/skipping.md describes the steps.
package skip
