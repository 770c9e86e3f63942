package envtest

import (
	"os"
	"testing"
)

func TestClearRemovesOnlySettings(t *testing.T) {
	for name, want := range map[string]bool{
		"LKACTOR_SERVER":   false,
		"AWS_ENDPOINT_URL": false,
		"PGHOSTADDR":       false,
		"HTTPS_PROXY":      false,
		"http_proxy":       false,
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
