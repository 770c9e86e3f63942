package transport

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/leasekeeper/lkactor/actors/plumbing/certs"
	"github.com/leasekeeper/lkactor/actors/plumbing/usertext"
)

// This file builds a Config from the LKACTOR_* variables and a command's flags, so that programs
// and commands read them alike. It remembers the paths of the credential files, so that a client
// can read them again after a rotation.

// DefaultServer is the address on which a server listens and clients connect by default.
const DefaultServer = "127.0.0.1:7411"

// Flags holds a command's connection flags. Each one that is not empty overrides its variable.
type Flags struct {
	Server     string
	CA         string
	Cert       string
	Key        string
	APIKeyFile string
}

// A setting is a value and the name of the flag or variable that set it, for error messages.
type setting struct{ source, value string }

func flagOrVariable(flag, value, variable string) setting {
	if value != "" {
		return setting{flag, value}
	}
	return setting{variable, os.Getenv(variable)}
}

// ConfigFromEnv is client.ConfigFromEnv with flags. An error matches [ErrInvalidArgument] unless it
// is about a file.
func ConfigFromEnv(flags Flags) (Config, error) {
	server := flagOrVariable("--server", flags.Server, "LKACTOR_SERVER")
	files := &credentialFiles{
		ca:         flagOrVariable("--ca", flags.CA, "LKACTOR_CA"),
		cert:       flagOrVariable("--cert", flags.Cert, "LKACTOR_CERT"),
		key:        flagOrVariable("--key", flags.Key, "LKACTOR_KEY"),
		apiKeyFile: flagOrVariable("--api-key-file", flags.APIKeyFile, "LKACTOR_API_KEY_FILE"),
	}
	for _, s := range []setting{server, files.ca, files.cert, files.key, files.apiKeyFile} {
		if err := usertext.CheckSetting(s.source, s.value); err != nil {
			return Config{}, fmt.Errorf("%w: %w", ErrInvalidArgument, err)
		}
	}
	if files.cert.value != "" && files.key.value == "" {
		keySource := files.key.source
		if flags.Cert != "" {
			keySource = "--key"
		}
		return Config{}, fmt.Errorf("%w: %s needs a private key; set %s", ErrInvalidArgument, files.cert.source, keySource)
	}

	endpoints := strings.Split(cmp.Or(server.value, DefaultServer), ",")
	for _, endpoint := range endpoints {
		host, _, err := net.SplitHostPort(endpoint)
		if err != nil {
			return Config{}, fmt.Errorf("%w: %s: %q must have the form HOST:PORT", ErrInvalidArgument, server.source, endpoint)
		}
		if !isLoopback(host) || files.ca.value != "" || files.cert.value != "" {
			files.tls = new(tls.Config)
		}
	}

	if err := files.makeAbsolute(); err != nil {
		return Config{}, err
	}
	if err := files.load(func(path string) bool { return path != "" }); err != nil {
		return Config{}, err
	}
	return Config{Endpoints: endpoints, TLS: files.tls.Clone(), APIKey: files.apiKey, Reload: files.reload}, nil
}

// credentialFiles holds the paths of a client's credential files and their last valid contents.
type credentialFiles struct {
	ca         setting
	cert       setting
	key        setting
	apiKeyFile setting

	mu     sync.Mutex  // several clients may be dialed with one Config
	tls    *tls.Config // nil for plaintext
	apiKey string
}

// makeAbsolute lets a reload find the files after the program has changed its directory.
func (f *credentialFiles) makeAbsolute() error {
	for _, file := range []*setting{&f.ca, &f.cert, &f.key, &f.apiKeyFile} {
		if file.value == "" || filepath.IsAbs(file.value) {
			continue
		}
		dir, err := os.Getwd()
		if err != nil {
			return fmt.Errorf("%s: %w", file.source, err)
		}
		// filepath.Abs would remove "..", which leads elsewhere after a symbolic link.
		file.value = dir + string(filepath.Separator) + file.value
	}
	return nil
}

// reload implements Config.Reload. It skips pipes, which can be read only once. It never fails: an
// unusable file keeps its previous contents, and must not stop the others from rotating.
func (f *credentialFiles) reload() (*tls.Config, string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	_ = f.load(func(path string) bool {
		info, err := os.Stat(path)
		return err == nil && info.Mode().IsRegular()
	})
	return f.tls.Clone(), f.apiKey, nil
}

// load reads the files for which selected returns true, and returns the first error. If a file is
// unusable, its previous contents stay in use.
func (f *credentialFiles) load(selected func(path string) bool) error {
	var caErr, certErr, apiKeyErr error
	if selected(f.ca.value) {
		caErr = f.loadCA()
	}
	if selected(f.cert.value) && selected(f.key.value) {
		certErr = f.loadCertificate()
	}
	if selected(f.apiKeyFile.value) {
		apiKeyErr = f.loadAPIKey()
	}
	return cmp.Or(caErr, certErr, apiKeyErr)
}

func (f *credentialFiles) loadCA() error {
	text, err := usertext.ReadFile(f.ca.value)
	if err != nil {
		return fmt.Errorf("%s: %w", f.ca.source, err)
	}
	pool, err := certs.ParsePool(text)
	if err != nil {
		return fmt.Errorf("%s: %s: %w", f.ca.source, f.ca.value, err)
	}
	f.tls.RootCAs = pool
	return nil
}

func (f *credentialFiles) loadCertificate() error {
	cert, err := usertext.ReadFile(f.cert.value)
	if err != nil {
		return fmt.Errorf("%s and %s: %w", f.cert.source, f.key.source, err)
	}
	key, err := usertext.ReadFile(f.key.value)
	if err != nil {
		return fmt.Errorf("%s and %s: %w", f.cert.source, f.key.source, err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return fmt.Errorf("%s and %s: %w", f.cert.source, f.key.source, err)
	}
	f.tls.Certificates = []tls.Certificate{pair}
	return nil
}

func (f *credentialFiles) loadAPIKey() error {
	text, err := usertext.ReadFile(f.apiKeyFile.value)
	if err != nil {
		return fmt.Errorf("%s: %w", f.apiKeyFile.source, err)
	}
	fields := strings.Fields(string(text))
	if len(fields) != 1 {
		return fmt.Errorf("%s: %s must contain only an API key", f.apiKeyFile.source, f.apiKeyFile.value)
	}
	f.apiKey = fields[0]
	return nil
}
