package cli

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"testing"
)

func TestReloadKeepsTheContentsOfUnusableFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{"empty": "", "truncated": "-----BEGIN CERTIFICATE-----\n", "rotated": "new"} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, broken := range []string{"missing", "empty", "truncated"} {
		for keyFile, wantKey := range map[string]string{broken: "old", "rotated": "new"} {
			roots := x509.NewCertPool()
			files := credentialFiles{ca: broken, cert: broken, key: broken, apiKeyFile: keyFile, apiKey: "old"}
			files.tls = &tls.Config{RootCAs: roots, Certificates: make([]tls.Certificate, 1)}
			config, key, err := files.reload()
			if err != nil || key != wantKey || config.RootCAs != roots || len(config.Certificates) != 1 {
				t.Errorf("%s files: got the key %q, %+v and %v", broken, key, config, err)
			}
		}
	}
}
