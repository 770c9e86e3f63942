//go:build integration

package main

import "testing"

// TestIntegrationScripts is like TestScripts, for the scripts that start many servers and jobs.
func TestIntegrationScripts(t *testing.T) { runScripts(t, "testdata/script/integration") }
