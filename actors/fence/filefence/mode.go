package filefence

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/internal/source"
)

// dirPerm returns the permissions for the copy of a directory. Accounts that may enter it may also
// write to it, if the umask allows that. Otherwise the accounts that share a root could not prune
// each other's versions.
func dirPerm(files *source.Source, name string) fs.FileMode {
	perm := files.Perm(name)
	return perm | 0o700 | (perm&0o011)<<1
}

// restrict takes from path the permissions of other accounts that perm lacks.
func restrict(path string, perm fs.FileMode) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	excess := info.Mode() & 0o077 &^ perm
	if excess == 0 {
		return nil
	}
	return os.Chmod(path, info.Mode()&^excess)
}

// keepPrivate makes the new, empty output as private as the target that it will replace.
func keepPrivate(output, target string) error {
	old, err := os.Stat(target)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	perm := old.Mode().Perm()
	if !old.IsDir() {
		perm |= (perm & 0o044) >> 2 // if output is a directory, the file's readers may enter it
	}
	// The group's permissions must not pass to another group.
	group, others := perm>>3&0o7, perm&0o7
	if group&^others&0o5 != 0 && copyGroup(output, old) != nil {
		perm &= 0o707 | others<<3
	}
	return restrict(output, perm)
}

// checkReaders returns an error if a copy of files would lock out accounts that can read target.
// The mode of the new, empty directory dir shows what the umask allows.
func checkReaders(files *source.Source, dir, target string) error {
	current, err := os.Stat(target)
	if err != nil {
		return nil // nothing is published, or this account cannot read it either
	}
	allowed, err := os.Stat(dir)
	if err != nil {
		return err
	}
	read := fs.FileMode(0o044)
	if current.IsDir() && files.FileName() == "" {
		read = 0o055
	}
	perm := files.Perm(".") & allowed.Mode().Perm()
	lost := current.Mode() & read &^ perm
	if lost == 0 {
		return nil
	}
	remedy := "open the source with chmod"
	if lost&^allowed.Mode() != 0 {
		remedy = "create and publish the source with a umask that lets them read"
	}
	return fmt.Errorf("%w: the new version would have mode %04o, and lock out accounts that can read the "+
		"current one; %s, or if that is intended, first run: chmod %o %q",
		fence.ErrInvalid, perm, remedy, current.Mode().Perm()&(perm|0o700), target)
}
