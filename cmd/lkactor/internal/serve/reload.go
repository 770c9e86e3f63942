package serve

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/leasekeeper/lkactor/actors/plumbing/usertext"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

// reloadInterval is how often the server reads its configuration files. Polling their content also
// works for symbolic links that are swapped, as on Kubernetes, and on network file systems.
const reloadInterval = time.Second

// A reloader keeps settings up to date with the files that define them.
type reloader struct {
	settings    []*setting
	authorities authorities
}

// A setting is a group of files that take effect together, such as a certificate and its key.
type setting struct {
	name  string // the flags and paths, for messages
	paths []string
	apply func(contents [][]byte) error

	inUse     [][]byte
	lastRead  [][]byte
	lastError string // to log each problem once

	// The metrics read these concurrently.
	failed   atomic.Bool
	expiries atomic.Pointer[map[string]time.Time] // by path
}

// watchFiles parses a group of files and registers them with r. The returned function reports their
// latest valid value, and is safe for concurrent use. watchFiles must not be called after r.run.
func watchFiles[T any](
	r *reloader, flags string, parse func([][]byte) (*T, error), paths ...string,
) (func() *T, error) {
	var current atomic.Pointer[T]
	s := &setting{name: fmt.Sprintf("%s (%s)", flags, strings.Join(paths, ", ")), paths: paths}
	s.apply = func(contents [][]byte) error {
		value, err := parse(contents)
		if err == nil {
			current.Store(value)
		}
		return err
	}
	if _, err := s.reload(true); err != nil {
		return nil, cli.Exitf(cli.ExitConfig, "%s: %w", s.name, err)
	}
	r.settings = append(r.settings, s)
	return current.Load, nil
}

// run reloads each setting when its files change, until ctx ends. A signal forces a reload of all
// settings.
func (r *reloader) run(ctx context.Context, signals <-chan os.Signal, logger *slog.Logger) {
	for {
		force := false
		select {
		case <-time.After(reloadInterval):
		case <-signals:
			force = true
		case <-ctx.Done():
			return
		}
		for _, s := range r.settings {
			applied, err := s.reload(force)
			if applied {
				logger.Info("reloaded", "files", s.name)
			} else if err != nil && (force || err.Error() != s.lastError) {
				logger.Error("reload failed; keeping the previous configuration", "files", s.name, "error", err)
			}
			s.lastError = fmt.Sprint(err)
			s.failed.Store(err != nil)
		}
	}
}

// reload reads the files and reports whether it applied them. Unless force is set, it applies new
// content only after two consecutive calls have read it, because a half-written file can be valid.
func (s *setting) reload(force bool) (applied bool, err error) {
	contents := make([][]byte, len(s.paths))
	for i, path := range s.paths {
		contents[i], err = usertext.ReadFile(path)
		if err != nil {
			return false, err
		}
	}

	stable := slices.EqualFunc(contents, s.lastRead, bytes.Equal)
	s.lastRead = contents
	changed := stable && !slices.EqualFunc(contents, s.inUse, bytes.Equal)
	if !force && !changed {
		return false, nil
	}

	isEmpty := func(data []byte) bool { return len(data) == 0 }
	if i := slices.IndexFunc(contents, isEmpty); i >= 0 {
		return false, fmt.Errorf("%s is empty", s.paths[i])
	}
	if err := s.apply(contents); err != nil {
		return false, err
	}
	s.inUse = contents
	s.recordExpiries()
	return true, nil
}
