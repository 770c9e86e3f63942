// Package serve implements "lkactor serve", which runs one member of the service. It turns flags
// and environment variables into an engine, a journal and a server, and reloads their files.
package serve
