//go:build integration

package e2e

import "testing"

// TestIntegrationScripts is like TestScripts, for the scripts that start many servers and jobs.
func TestIntegrationScripts(t *testing.T) { runScripts(t, "testdata/script/integration") }
