// Package backup implements the commands that save, recreate and check the state of a server:
// backup, restore and verify. Only a backup can be taken from a running service. The rest works on
// the data directory of a stopped server.
package backup
