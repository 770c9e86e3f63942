package transport

import (
	"crypto/x509"
	"encoding/pem"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/testutil/texttest"
)

func TestCredentialsSavedOnWindows(t *testing.T) {
	server := httptest.NewTLSServer(nil) // only for its key pair
	server.Close()
	pair := server.TLS.Certificates[0]
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	wantResult(t, err, nil)
	certPEM := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pair.Certificate[0]})
	keyPEM := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})

	t.Chdir(t.TempDir())
	setVariables(t, "CA=cert CERT=cert KEY=key API_KEY_FILE=api")
	for form, cert := range texttest.WindowsForms(string(certPEM)) {
		writeFile(t, "cert", string(cert))
		writeFile(t, "key", string(texttest.WindowsForms(string(keyPEM))[form]))
		writeFile(t, "api", string(texttest.WindowsForms("lka_1\n")[form]))
		cfg, err := ConfigFromEnv(Flags{})
		if err != nil || cfg.APIKey != "lka_1" {
			t.Errorf("%s: got the API key %q and error %v", form, cfg.APIKey, err)
		}
	}
}

func TestVariableWithCarriageReturnIsRejected(t *testing.T) {
	for _, name := range []string{"SERVER", "CA", "CERT", "KEY", "API_KEY_FILE"} {
		setVariables(t, "")
		t.Setenv("LKACTOR_"+name, "localhost:1\r")
		_, err := ConfigFromEnv(Flags{})
		if err == nil || !strings.Contains(err.Error(), name+" ends in a carriage return") {
			t.Errorf("%s: got error %v", name, err)
		}
	}
}
