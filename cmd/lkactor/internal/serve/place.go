package serve

import (
	"cmp"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

// A place is the file that names the data directory of the account's last server at one address.
// Without it, a server that starts in another working directory, or without its --data, would give
// the same clients an empty service. The empty place remembers nothing.
type place string

// place returns the place for the address that the server has bound, however --listen spells it.
func (s *serveFlags) place(address net.Addr) place {
	if _, port, _ := net.SplitHostPort(s.listen); port == "0" || port == "" {
		return "" // the system has picked the port, so no client knows it yet
	}
	state := os.Getenv("XDG_STATE_HOME")
	if !filepath.IsAbs(state) {
		home, err := os.UserHomeDir()
		if err != nil {
			return ""
		}
		state = filepath.Join(home, ".local", "state")
	}
	name := strings.ReplaceAll(address.String(), ":", "_") // Windows allows no colon
	if s.tlsCert != "" {
		name += "-tls" // no client can mistake a server with TLS for one without
	}
	return place(filepath.Join(state, "lkactor", "servers", name))
}

// check returns an error if dir replaces the last server's directory, which still has its state,
// and the operator may not have meant that. isDefault says that dir does not come from --data.
func (p place) check(dir string, isDefault bool) error {
	content, _ := os.ReadFile(string(p))
	last := strings.TrimSuffix(string(content), "\n")
	if entries, _ := os.ReadDir(last); len(entries) == 0 || isSameDir(dir, last) {
		return nil
	}
	// A relative --data with the same name is the same command in another working directory.
	// So may be "." or "..", which have no name of their own.
	name := filepath.Base(filepath.Clean(dir))
	hasNewName := name != filepath.Base(last) && name != "." && name != ".."
	if filepath.IsAbs(dir) || !isDefault && hasNewName {
		return nil
	}
	absolute, _ := absolutePath(dir)
	return cli.Exitf(cli.ExitConfig, "the last server at this address used another data directory, so this one "+
		"could grant held locks and repeat --once jobs; continue with --data %s, or start a separate service "+
		"with --data %s", cli.ShellQuote(last), cli.ShellQuote(cmp.Or(absolute, dir)))
}

// absolutePath is like [filepath.Abs], but resolves the working directory's symbolic links. A link
// such as "current" may lead to another release's directory by the next start.
func absolutePath(dir string) (string, error) {
	if filepath.IsAbs(dir) {
		return filepath.Clean(dir), nil
	}
	working, err := os.Getwd()
	if err != nil {
		return "", err
	}
	working, err = filepath.EvalSymlinks(working)
	if err != nil {
		return "", err
	}
	return filepath.Join(working, dir), nil
}

func isSameDir(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

// remember records dir as the directory of the last server.
func (p place) remember(dir string) error {
	if p == "" {
		return nil
	}
	dir, err := absolutePath(dir)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(string(p)), 0o700); err != nil {
		return err
	}
	content := dir + "\n"
	if old, _ := os.ReadFile(string(p)); string(old) == content {
		return nil // a crash or a full disk could otherwise leave the file empty
	}
	return os.WriteFile(string(p), []byte(content), 0o600)
}
