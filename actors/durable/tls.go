package durable

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"

	"github.com/leasekeeper/lkactor/actors/plumbing/certs"
	"github.com/leasekeeper/lkactor/actors/plumbing/usertext"
)

// LoadTLS returns a value for [Cluster.TLS] from a member's folder in the output of "lkactor
// cluster init". It needs only member.pem, member.key and cluster-ca.pem. It fails unless the
// certificate matches the key, is signed by the CA and is valid now. [Open] checks that it is
// this member's.
//
// The returned function reads the files again for each new connection, so a renewed certificate or
// CA needs no restart. Open connections are not affected. While the files are missing or invalid,
// as they can be during a copy, the function returns the last valid configuration that it has read,
// and logs a warning to [slog.Default], once for each new error.
func LoadTLS(dir string) (func() *tls.Config, error) {
	config, err := readTLS(dir)
	if err != nil {
		return nil, fmt.Errorf("durable: loading certificates: %w; use this member's folder from "+
			"'lkactor cluster init', or renew it with 'lkactor cluster update' and copy all of its files", err)
	}
	folder := &tlsFolder{dir: strings.Clone(dir), lastValid: config}
	return folder.config, nil
}

// A tlsFolder follows the certificate files in a directory.
type tlsFolder struct {
	dir string

	mu        sync.Mutex
	lastValid *tls.Config
	lastError string // to log each problem once
}

func (f *tlsFolder) config() *tls.Config {
	config, err := readTLS(f.dir) // without the mutex, so that a flood of handshakes delays no dial
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil {
		f.lastValid = config
		f.lastError = ""
		return config
	}
	if err.Error() != f.lastError {
		f.lastError = err.Error()
		slog.Warn("reloading the member's certificates failed; keeping the previous ones", "error", err)
	}
	return f.lastValid
}

func readTLS(dir string) (*tls.Config, error) {
	var files []certs.File
	for _, name := range []string{certs.CAFile, certs.CertFile, certs.KeyFile} {
		path := filepath.Join(dir, name)
		data, err := usertext.ReadFile(path)
		if err != nil {
			return nil, err
		}
		files = append(files, certs.File{Path: path, Data: data})
	}
	return certs.ParseMember(files[0], files[1], files[2], "")
}
