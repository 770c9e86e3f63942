package membership

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/leasekeeper/lkactor/actors/plumbing/certs"
	"github.com/leasekeeper/lkactor/actors/plumbing/usertext"
	"github.com/leasekeeper/lkactor/actors/server/authfile"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/sequencer/access"
)

// This file reads and writes the directory of "lkactor cluster init" and "update". It has one
// folder for each member, which the operator copies to that member's machine, and one for the
// admin, which alone has the keys of the CAs.

const (
	adminFolder = "admin"
	adminUser   = "admin"

	authFile       = "auth.yaml"
	apiKeyFile     = "api.key"
	membersFile    = "members"
	sharedNameFile = "shared-name"
	clientEnvFile  = "client.env"
	memberEnvFile  = "lkactor.env"
)

// listVariable matches the lines of a member's environment file that follow from the member list.
var listVariable = lazyRegexp(`^LKACTOR_(ID|LISTEN|CLUSTER|CLUSTER_(LISTEN|CA|CERT|KEY))=`)

// A folder maps file names to contents.
type folder map[string][]byte

// write creates the folder if necessary, and replaces each of its files atomically. Only the owner
// can read what it creates.
func (f folder) write(path string) error {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(f)) {
		err := updateFile(filepath.Join(path, name), func([]byte) ([]byte, error) { return f[name], nil })
		if err != nil {
			return err
		}
	}
	return syncDir(filepath.Dir(path))
}

// A setup is the content of the admin's folder, from which the members' folders are derived.
type setup struct {
	dir     string
	members []member
	// sharedName is a DNS name with the addresses of all members, or empty if clients list them.
	sharedName string
	auth       []byte
	// Clients trust serverCA, and members trust clusterCA. They are separate because a certificate
	// from clusterCA controls every lock.
	serverCA, clusterCA *authority
}

// createSetup creates the admin's folder and those of the members. None of them may exist.
func createSetup(dir string, members []member, sharedName string) (s *setup, err error) {
	s = &setup{dir: dir, members: members, sharedName: sharedName}
	s.serverCA, err = newAuthority("lkactor server CA")
	if err != nil {
		return nil, err
	}
	s.clusterCA, err = newAuthority("lkactor cluster CA")
	if err != nil {
		return nil, err
	}
	key, auth, err := authfile.AddKey(nil, adminUser, map[string]access.Role{"": access.RoleAdmin})
	if err != nil {
		return nil, err
	}
	s.auth = auth

	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	names := []string{adminFolder}
	for _, m := range members {
		names = append(names, m.name)
	}
	var created []string
	defer func() {
		if err != nil {
			for _, path := range created {
				_ = os.RemoveAll(path)
			}
		}
	}()
	for _, name := range names {
		path := filepath.Join(dir, name)
		err := os.Mkdir(path, 0o700)
		if errors.Is(err, fs.ErrExist) {
			return nil, fmt.Errorf("%s already exists; choose another directory, or use 'lkactor cluster update' "+
				"to renew certificates or change the members", path)
		}
		if err != nil {
			return nil, err
		}
		created = append(created, path)
	}

	secrets := folder{
		"ca.pem":         s.serverCA.cert,
		"ca.key":         s.serverCA.key,
		"cluster-ca.pem": s.clusterCA.cert,
		"cluster-ca.key": s.clusterCA.key,
		authFile:         s.auth,
		apiKeyFile:       []byte(key + "\n"),
	}
	if err := secrets.write(s.adminPath("")); err != nil {
		return nil, err
	}
	if err := s.write(); err != nil {
		return nil, err
	}
	return s, nil
}

// readSetup reads the admin's folder in dir.
func readSetup(dir string) (*setup, error) {
	s := &setup{dir: dir}
	list, err := usertext.ReadFile(s.adminPath(membersFile))
	if err != nil {
		return nil, fmt.Errorf("%w; name a directory that 'lkactor cluster init' has created", err)
	}
	s.members, err = parseMembers(string(list), nil)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.adminPath(membersFile), err)
	}
	name, err := readIfExists(s.adminPath(sharedNameFile))
	if err != nil {
		return nil, err
	}
	s.sharedName = strings.TrimSpace(string(name))
	if err := checkSharedName(s.sharedName, s.members); err != nil {
		return nil, fmt.Errorf("%s: %w", s.adminPath(sharedNameFile), err)
	}
	s.auth, err = usertext.ReadFile(s.adminPath(authFile))
	if err != nil {
		return nil, err
	}
	if _, err := authfile.Parse(s.auth); err != nil {
		return nil, fmt.Errorf("%s: %w", s.adminPath(authFile), err)
	}
	s.serverCA, err = readAuthority(s.adminPath("ca"))
	if err != nil {
		return nil, err
	}
	s.clusterCA, err = readAuthority(s.adminPath("cluster-ca"))
	return s, err
}

func (s *setup) adminPath(name string) string { return filepath.Join(s.dir, adminFolder, name) }

// write gives every member new certificates, and updates the files that depend on the member list.
// It checks all folders before it changes any.
func (s *setup) write() error {
	clientEnv, err := s.clientEnvironment()
	if err != nil {
		return err
	}
	folders := map[string]folder{adminFolder: {
		membersFile:   []byte(formatMembers(s.members) + "\n"),
		clientEnvFile: clientEnv,
	}}
	if s.sharedName != "" {
		folders[adminFolder][sharedNameFile] = []byte(s.sharedName + "\n")
	}
	for _, m := range s.members {
		folders[m.name], err = s.memberFolder(m)
		if err != nil {
			return err
		}
	}
	for name, f := range folders {
		if err := f.write(filepath.Join(s.dir, name)); err != nil {
			return err
		}
	}
	return nil
}

func (s *setup) memberFolder(m member) (folder, error) {
	// Choosing the wrong one of two auth files would bring deleted API keys back.
	authPath := filepath.Join(s.dir, m.name, authFile)
	auth, err := readIfExists(authPath)
	if err != nil {
		return nil, err
	}
	if auth != nil && !bytes.Equal(auth, s.auth) {
		return nil, fmt.Errorf("%s differs from %s, and the older one may hold deleted keys; compare them with "+
			"'lkactor key list', copy the current one over the other and try again",
			authPath, s.adminPath(authFile))
	}

	oldEnv, err := readIfExists(filepath.Join(s.dir, m.name, memberEnvFile))
	if err != nil {
		return nil, err
	}

	// The loopback names are for local probes and for port forwarding.
	hosts := []string{m.host, "localhost", "127.0.0.1"}
	if s.sharedName != "" {
		hosts = append(hosts, s.sharedName)
	}
	server, err := s.serverCA.issue(m.name, hosts, x509.ExtKeyUsageServerAuth)
	if err != nil {
		return nil, err
	}
	// Any member will do for a client, but members must tell each other apart, so their
	// certificates for each other lack the shared name.
	peer, err := s.clusterCA.issue(m.name, []string{m.host}, x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth)
	if err != nil {
		return nil, err
	}
	return folder{
		"server.pem":   server.cert,
		"server.key":   server.key,
		certs.CertFile: peer.cert,
		certs.KeyFile:  peer.key,
		certs.CAFile:   s.clusterCA.cert,
		authFile:       s.auth,
		memberEnvFile:  s.memberEnvironment(m, string(oldEnv)),
	}, nil
}

// memberEnvironment returns a member's environment file, and keeps the other settings in old. The
// file has no quotes or comments, so that shells, env, systemd and container engines all read it
// alike. Its paths are relative, so that the folder can be copied anywhere.
func (s *setup) memberEnvironment(m member, old string) []byte {
	// A machine behind NAT cannot bind the address under which others know it.
	listen := m
	if !m.isLoopback() {
		listen.host = ""
	}
	lines := []string{"LKACTOR_ID=" + m.name, "LKACTOR_LISTEN=" + listen.clientAddress()}
	if len(s.members) > 1 {
		lines = append(lines,
			"LKACTOR_CLUSTER="+formatMembers(s.members),
			"LKACTOR_CLUSTER_LISTEN="+listen.address(),
			"LKACTOR_CLUSTER_CA="+certs.CAFile,
			"LKACTOR_CLUSTER_CERT="+certs.CertFile,
			"LKACTOR_CLUSTER_KEY="+certs.KeyFile)
	}
	if old == "" {
		lines = append(lines,
			"LKACTOR_TLS_CERT=server.pem",
			"LKACTOR_TLS_KEY=server.key",
			"LKACTOR_AUTH_FILE="+authFile)
	}
	for line := range strings.Lines(old) {
		if !listVariable().MatchString(line) {
			lines = append(lines, strings.TrimRight(line, "\r\n"))
		}
	}
	return []byte(strings.Join(lines, "\n") + "\n")
}

// clientServers returns the value of LKACTOR_SERVER.
func (s *setup) clientServers() string {
	if s.sharedName != "" {
		return net.JoinHostPort(s.sharedName, strconv.Itoa(s.members[0].clientPort()))
	}
	return formatClientAddresses(s.members)
}

// clientEnvironment returns a shell script that connects lkactor to the cluster as the admin.
func (s *setup) clientEnvironment() ([]byte, error) {
	dir, err := filepath.Abs(s.adminPath(""))
	if err != nil {
		return nil, err
	}
	caPath := filepath.Join(dir, "ca.pem")
	keyPath := filepath.Join(dir, apiKeyFile)
	return fmt.Appendf(nil, "export LKACTOR_SERVER=%s\nexport LKACTOR_CA=%s\nexport LKACTOR_API_KEY_FILE=%s\n",
		shellQuote(s.clientServers()), shellQuote(caPath), shellQuote(keyPath)), nil
}

var shellWord = lazyRegexp(`^[\w./:,-]+$`)

func shellQuote(text string) string {
	if shellWord().MatchString(text) {
		return text
	}
	return cli.ShellQuote(text)
}

// readIfExists is like usertext.ReadFile, but returns nil for a missing file.
func readIfExists(path string) ([]byte, error) {
	data, err := usertext.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return data, err
}
