// Package pbconnect is the part of the server and the client that has the generated Connect clients
// and handlers of the network API. The package is plumbing, with no compatibility promise; package
// pb says what is stable on the wire.
package pbconnect
