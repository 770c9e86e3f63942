package filefence

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/leasekeeper/lkactor/actors/fence"
)

// This file checks the name under which a job publishes, so that a publication cannot leave the
// root, change the package's own state, or replace a directory or a link that it did not create.

// The directories and files that hold the package's state.
const (
	hiddenDir = ".fence" // below the root
	ownersDir = "owners" // below hiddenDir
	treesDir  = "trees"  // below each scope's directory
	tokenFile = "token"  // in each scope's directory
)

// Errors for existing entries that conflict with a name.
var (
	errNotReplaceable = fmt.Errorf("%w and is not a regular file or a published link; move it away first", fs.ErrExist)
	errLink           = errors.New("cannot publish through a symbolic link")
	errNotDirectory   = errors.New("is not a directory")
	errHidden         = errors.New("is the publisher's own directory")
)

// absolute is like filepath.Abs, but resolves ".." as the kernel does. Abs removes ".." lexically,
// and its result is a different directory if the path or $PWD passes through a symbolic link.
func absolute(path string) (string, error) {
	const separator = string(filepath.Separator)
	if !slices.Contains(strings.Split(path, separator), "..") {
		return filepath.Abs(path)
	}
	if !filepath.IsAbs(path) {
		dir, err := os.Getwd()
		if err != nil {
			return "", err
		}
		path = dir + separator + path // Join would clean it
	}
	return filepath.EvalSymlinks(path)
}

// checkName returns an error unless name is a clean path below the root and outside hiddenDir.
func checkName(name string) error {
	belowRoot := filepath.IsLocal(name) && name != "."
	clean := filepath.Clean(name) == name && !strings.ContainsRune(name, 0)
	if !belowRoot || !clean || isHidden(name) {
		return fmt.Errorf("filefence: %w: %q must be a clean relative path outside %s",
			fence.ErrInvalid, name, hiddenDir)
	}
	return nil
}

// isHidden reports whether path passes through the hidden directory of any root. It ignores case,
// as some file systems do.
func isHidden(path string) bool {
	return slices.ContainsFunc(strings.Split(path, string(filepath.Separator)), func(part string) bool {
		return strings.EqualFold(part, hiddenDir)
	})
}

// targetPath returns the absolute path of name. It fails if name cannot be replaced or if a
// parent is a symbolic link, which could lead outside the root or into an immutable version.
//
// The result stays valid as long as only publishers modify the root, because they never replace a
// directory with a link or a link with a directory.
func (p *Publisher) targetPath(name string) (target string, err error) {
	target = p.root
	parts := strings.Split(name, string(filepath.Separator))
	for i, part := range parts {
		target = filepath.Join(target, part)
		info, err := os.Lstat(target)
		if errors.Is(err, fs.ErrNotExist) {
			return filepath.Join(p.root, name), nil
		}
		if err != nil {
			return "", err
		}
		if i < len(parts)-1 {
			err = p.checkParent(info)
		} else if !p.replaceable(name, info) {
			err = errNotReplaceable
		}
		if err != nil {
			return "", &fs.PathError{Op: "publish", Path: target, Err: err}
		}
	}
	return target, nil
}

// replaceable reports whether name is a regular file or a link to a version that was published
// under that name. info is the result of Lstat for name. The scope does not matter here; claim
// checks it.
func (p *Publisher) replaceable(name string, info fs.FileInfo) bool {
	if info.Mode().Type() != fs.ModeSymlink {
		return info.Mode().IsRegular()
	}
	link, err := os.Readlink(filepath.Join(p.root, name))
	if err != nil {
		return errors.Is(err, syscall.EINVAL) // another publisher has just replaced it with a file
	}
	fromRoot := filepath.Join(filepath.Dir(name), link)
	rest, ok := strings.CutPrefix(fromRoot, hiddenDir+string(filepath.Separator))
	return ok && strings.Contains(rest, digest(name))
}

// checkParent returns an error if an existing entry cannot serve as a parent of a name.
func (p *Publisher) checkParent(info fs.FileInfo) error {
	switch {
	case info.Mode().Type() == fs.ModeSymlink:
		return errLink
	case !info.IsDir():
		return errNotDirectory
	}
	// On some file systems, names that differ by more than case can refer to hiddenDir. Compare the
	// directories themselves instead of their names.
	if state, err := os.Lstat(filepath.Join(p.root, hiddenDir)); err == nil && os.SameFile(state, info) {
		return errHidden
	}
	return nil
}
