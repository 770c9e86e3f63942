// Package membership implements the commands that decide who takes part in a service: cluster
// manages the members and their certificates, and key manages the users and their API keys.
package membership
