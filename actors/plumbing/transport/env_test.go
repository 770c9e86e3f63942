package transport

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// setVariables sets the given variables, as NAME=VALUE without the prefix, and clears the others.
func setVariables(t *testing.T, variables string) {
	for _, name := range []string{"SERVER", "CA", "CERT", "KEY", "API_KEY_FILE"} {
		t.Setenv("LKACTOR_"+name, "")
	}
	for variable := range strings.FieldsSeq(variables) {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv("LKACTOR_"+name, value)
	}
}

func writeFile(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestFlagsOverrideVariables(t *testing.T) {
	t.Chdir(t.TempDir())
	writeFile(t, "one", "1\n")
	writeFile(t, "two", "2\n")
	for _, test := range []struct {
		variables string
		flags     Flags
		endpoints []string
		tls       bool
		apiKey    string
	}{
		{"", Flags{}, []string{DefaultServer}, false, ""},
		{"SERVER=localhost:1,[::1]:2 API_KEY_FILE=one", Flags{}, []string{"localhost:1", "[::1]:2"}, false, "1"},
		{"SERVER=locks:1,localhost:2", Flags{}, []string{"locks:1", "localhost:2"}, true, ""},
		{"SERVER=locks:1 API_KEY_FILE=one", Flags{Server: "localhost:2"}, []string{"localhost:2"}, false, "1"},
		{"SERVER=locks:1 API_KEY_FILE=missing", Flags{APIKeyFile: "two"}, []string{"locks:1"}, true, "2"},
	} {
		setVariables(t, test.variables)
		cfg, err := ConfigFromEnv(test.flags)
		wantResult(t, err, nil)
		if !slices.Equal(cfg.Endpoints, test.endpoints) || (cfg.TLS != nil) != test.tls || cfg.APIKey != test.apiKey {
			t.Errorf("%s with %+v: got %+v", test.variables, test.flags, cfg)
		}
	}
}

func TestCAOrCertificateEnablesTLSOnLoopback(t *testing.T) {
	server := httptest.NewTLSServer(nil) // only for its key pair
	server.Close()
	pair := server.TLS.Certificates[0]
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	wantResult(t, err, nil)
	t.Chdir(t.TempDir())
	writeFile(t, "cert", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pair.Certificate[0]})))
	writeFile(t, "key", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))

	for _, variables := range []string{"CA=cert", "CERT=cert KEY=key"} {
		setVariables(t, variables)
		cfg, err := ConfigFromEnv(Flags{})
		if err != nil || cfg.TLS == nil {
			t.Errorf("%s: got %+v and %v, want TLS", variables, cfg, err)
		}
	}
}

func TestErrorNamesTheFlagOrVariable(t *testing.T) {
	t.Chdir(t.TempDir())
	writeFile(t, "empty", "")
	for _, test := range []struct {
		variables string
		flags     Flags
		want      string
		invalid   bool
	}{
		{"SERVER=locks", Flags{}, `LKACTOR_SERVER: "locks" must have the form HOST:PORT`, true},
		{"SERVER=locks:1", Flags{Server: "a:1,"}, `--server: "" must have the form HOST:PORT`, true},
		{"CERT=empty", Flags{}, "LKACTOR_CERT needs a private key; set LKACTOR_KEY", true},
		{"", Flags{Cert: "empty"}, "--cert needs a private key; set --key", true},
		{"CA=missing", Flags{}, "LKACTOR_CA: open ", false},
		{"CA=missing", Flags{CA: "empty"}, "--ca: ", false},
		{"CERT=empty", Flags{Key: "empty"}, "LKACTOR_CERT and --key: ", false},
		{"API_KEY_FILE=empty", Flags{}, "empty must contain only an API key", false},
	} {
		setVariables(t, test.variables)
		_, err := ConfigFromEnv(test.flags)
		if !strings.Contains(fmt.Sprint(err), test.want) || errors.Is(err, ErrInvalidArgument) != test.invalid {
			t.Errorf("%s with %+v: got %v, want %q", test.variables, test.flags, err, test.want)
		}
	}
}

func TestReloadFindsTheFilesFromAnotherDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	writeFile(t, "key", "old")
	setVariables(t, "API_KEY_FILE=key")
	cfg, err := ConfigFromEnv(Flags{})
	wantResult(t, err, nil)
	writeFile(t, "key", "new")
	t.Chdir(t.TempDir())
	if _, key, err := cfg.Reload(); key != "new" {
		t.Errorf("got the key %q and %v, want the new one", key, err)
	}
}

func TestRelativePathFollowsASymbolicLink(t *testing.T) {
	t.Chdir(t.TempDir())
	wantResult(t, os.MkdirAll("releases/5", 0o700), nil)
	wantResult(t, os.Symlink("releases/5", "current"), nil)
	writeFile(t, "releases/key", "right")
	current, err := filepath.Abs("current")
	wantResult(t, err, nil)
	t.Chdir(current)
	setVariables(t, "API_KEY_FILE=../key")
	if cfg, err := ConfigFromEnv(Flags{}); cfg.APIKey != "right" {
		t.Errorf("got the key %q and %v", cfg.APIKey, err)
	}
}

func TestReloadKeepsTheContentsOfUnusableFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{"empty": "", "truncated": "-----BEGIN CERTIFICATE-----\n", "rotated": "new"} {
		writeFile(t, name, text)
	}
	for _, broken := range []string{"missing", "empty", "truncated"} {
		for keyFile, wantKey := range map[string]string{broken: "old", "rotated": "new"} {
			roots := x509.NewCertPool()
			file := setting{value: broken}
			files := credentialFiles{ca: file, cert: file, key: file, apiKeyFile: setting{value: keyFile}, apiKey: "old"}
			files.tls = &tls.Config{RootCAs: roots, Certificates: make([]tls.Certificate, 1)}
			config, key, err := files.reload()
			if err != nil || key != wantKey || config.RootCAs != roots || len(config.Certificates) != 1 {
				t.Errorf("%s files: got the key %q, %+v and %v", broken, key, config, err)
			}
		}
	}
}
