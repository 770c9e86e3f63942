package envtest

import (
	"os"
	"slices"
	"testing"
)

func TestClearRemovesOnlySettings(t *testing.T) {
	for name, want := range map[string]bool{
		"LKACTOR_SERVER":   false,
		"AWS_ENDPOINT_URL": false,
		"PGHOSTADDR":       false,
		"HTTPS_PROXY":      false,
		"http_proxy":       false,
		"GOGC":             false,
		"GOPROXY":          true,
		"GPG_TTY":          true,
	} {
		t.Setenv(name, "value")
		Clear()
		if _, kept := os.LookupEnv(name); kept != want {
			t.Errorf("%s is kept: %v, want %v", name, kept, want)
		}
	}
}

func TestWithProxyRestoresOnlyTheProxy(t *testing.T) {
	t.Setenv("HTTPS_PROXY", "proxy")
	t.Setenv("LKACTOR_SERVER", "server")
	Clear()
	for entry, want := range map[string]bool{"HTTPS_PROXY=proxy": true, "LKACTOR_SERVER=server": false} {
		if got := slices.Contains(WithProxy(), entry); got != want {
			t.Errorf("%s is restored: %v, want %v", entry, got, want)
		}
	}
}
