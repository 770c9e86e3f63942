// Package mcp implements "lkactor mcp", a Model Context Protocol server through which an agent
// locks and publishes files.
package mcp
