package s3fence

import (
	"encoding/pem"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/testutil/texttest"
)

func TestSettingsSavedOnWindows(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	path := filepath.Join(t.TempDir(), "ca.pem")
	t.Setenv("AWS_ENDPOINT_URL_S3", server.URL)
	t.Setenv("AWS_CA_BUNDLE", path)
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")

	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	for form, data := range texttest.WindowsForms(string(ca)) {
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := NewClient(t.Context()); err != nil {
			t.Errorf("%s: %v", form, err)
		}
	}

	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret\r")
	_, err := NewClient(t.Context())
	if err == nil || !strings.Contains(err.Error(), "AWS_SECRET_ACCESS_KEY ends in a carriage return") {
		t.Errorf("got error %v, want one about the carriage return", err)
	}
}
