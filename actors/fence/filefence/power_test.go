//go:build unix

package filefence

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/leasekeeper/lkactor/actors/fence"
)

// After a power failure, an unsynced directory entry may be missing and an unsynced file may
// contain anything. These tests record a publisher's disk operations and check every state that is
// possible after each one.

// An entry is a directory entry.
type entry struct {
	inode uint64
	dir   bool
	link  string // the target of a symbolic link
}

// A change sets a directory entry, or removes it if to is nil.
type change struct {
	name string
	to   *entry
}

// A diskState holds the synced state of a disk and its pending changes.
type diskState struct {
	root    uint64
	dirs    map[uint64]map[string]entry
	pending map[uint64][]change // in order, by directory
	files   map[uint64]string   // synced content; any other file reads as torn
}

const torn = "\x00torn"

func newDiskState(root uint64) *diskState {
	return &diskState{
		root:    root,
		dirs:    map[uint64]map[string]entry{root: {}},
		pending: map[uint64][]change{},
		files:   map[uint64]string{},
	}
}

func (d *diskState) clone() *diskState {
	c := newDiskState(d.root)
	maps.Copy(c.files, d.files)
	for inode, entries := range d.dirs {
		c.dirs[inode] = maps.Clone(entries)
	}
	for inode, changes := range d.pending {
		if len(changes) > 0 {
			c.pending[inode] = slices.Clone(changes)
		}
	}
	return c
}

// A recorder is a disk that saves a diskState after every operation.
type recorder struct {
	unsyncedDisk
	state   *diskState
	history []*diskState
	steps   []string
}

func newRecorder(root string) *recorder {
	return &recorder{state: newDiskState(statEntry(root).inode)}
}

func statEntry(path string) entry {
	info, err := os.Lstat(path)
	if err != nil {
		panic(err)
	}
	e := entry{inode: info.Sys().(*syscall.Stat_t).Ino, dir: info.IsDir()}
	if info.Mode().Type() == fs.ModeSymlink {
		e.link, _ = os.Readlink(path)
	}
	return e
}

func (r *recorder) save(step, path string) {
	r.history = append(r.history, r.state.clone())
	r.steps = append(r.steps, step+" "+stablePath(path))
}

// change records that the entry at path was replaced or removed.
func (r *recorder) change(path string, removed bool) {
	c := change{name: filepath.Base(path)}
	if !removed {
		e := statEntry(path)
		c.to = &e
	}
	parent := statEntry(filepath.Dir(path)).inode
	r.state.pending[parent] = append(r.state.pending[parent], c)
}

func (r *recorder) mkdir(path string) error {
	_, err := os.Lstat(path)
	exists := err == nil
	if err := r.unsyncedDisk.mkdir(path); err != nil {
		return err
	}
	if exists {
		return nil
	}
	r.state.dirs[statEntry(path).inode] = map[string]entry{}
	r.change(path, false)
	r.save("mkdir", path)
	return nil
}

func (r *recorder) create(path string) (*os.File, error) {
	f, err := r.unsyncedDisk.create(path)
	if err == nil {
		delete(r.state.files, statEntry(path).inode) // the inode number may have been reused
		r.change(path, false)
		r.save("create", path)
	}
	return f, err
}

func (r *recorder) sync(f *os.File) error { return r.syncPath(f.Name()) }

func (r *recorder) syncPath(path string) error {
	if err := r.unsyncedDisk.syncPath(path); err != nil {
		return err
	}
	e := statEntry(path)
	if e.dir {
		entries, err := os.ReadDir(path)
		if err != nil {
			return err
		}
		r.state.dirs[e.inode] = map[string]entry{}
		for _, inner := range entries {
			r.state.dirs[e.inode][inner.Name()] = statEntry(filepath.Join(path, inner.Name()))
		}
		delete(r.state.pending, e.inode)
	} else {
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		r.state.files[e.inode] = string(data)
	}
	r.save("sync", path)
	return nil
}

func (r *recorder) rename(from, to string) error {
	if err := r.unsyncedDisk.rename(from, to); err != nil {
		return err
	}
	r.change(to, false)
	r.change(from, true)
	r.save("rename to", to)
	return nil
}

func (r *recorder) symlink(target, link string) error {
	if err := r.unsyncedDisk.symlink(target, link); err != nil {
		return err
	}
	r.change(link, false)
	r.save("link", link)
	return nil
}

func (r *recorder) remove(path string) error {
	return r.removeAll(path)
}

func (r *recorder) removeAll(path string) error {
	if err := r.unsyncedDisk.removeAll(path); err != nil {
		return err
	}
	r.change(path, true)
	r.save("remove", path)
	return nil
}

// eachCrashState visits every state in which each directory has applied a prefix of its pending
// changes.
func (d *diskState) eachCrashState(visit func(*diskState)) {
	var choose func(state *diskState, dirs []uint64)
	choose = func(state *diskState, dirs []uint64) {
		if len(dirs) == 0 {
			visit(state)
			return
		}
		choose(state, dirs[1:])
		dir := dirs[0]
		next := state.clone()
		if next.dirs[dir] == nil {
			next.dirs[dir] = map[string]entry{}
		}
		for _, c := range d.pending[dir] {
			if c.to == nil {
				delete(next.dirs[dir], c.name)
			} else {
				next.dirs[dir][c.name] = *c.to
			}
			choose(next, dirs[1:])
		}
	}
	pending := slices.Sorted(maps.Keys(d.pending))
	choose(d, pending)
}

// find resolves path from the root and reports whether it exists.
func (d *diskState) find(path string) (e entry, ok bool) {
	e = entry{inode: d.root, dir: true}
	parts := strings.Split(path, "/")
	for i, part := range parts {
		e, ok = d.dirs[e.inode][part]
		if !ok {
			return e, false
		}
		if e.link != "" {
			target := filepath.Join(strings.Join(parts[:i], "/"), e.link)
			rest := append([]string{target}, parts[i+1:]...)
			return d.find(strings.Join(rest, "/"))
		}
	}
	return e, true
}

// read returns the content of the file at path, or "" if there is none.
func (d *diskState) read(path string) string {
	e, ok := d.find(path)
	if !ok {
		return ""
	}
	content, synced := d.files[e.inode]
	if !synced {
		return torn
	}
	return content
}

// published returns what a reader would see.
func (d *diskState) published(directory bool, name string) string {
	if !directory {
		return d.read(name)
	}
	a := d.read(name + "/a")
	b := d.read(name + "/b/c/d")
	if a != b {
		return fmt.Sprintf("a mix of %q and %q", a, b)
	}
	return a
}

// A power failure leaves the old or the new output intact, along with its token and owner. A
// failure after the call has returned always leaves the new output.
func TestPowerFailureAtEveryStep(t *testing.T) {
	forEachKind(t, func(t *testing.T, k kind) {
		root := newRoot(t)
		disk := newRecorder(root)
		p := &Publisher{root: root, disk: disk}
		previous := ""
		states := 0
		for _, next := range []struct {
			token   fence.Token
			content string
		}{{71, "old"}, {72, "new"}, {72, "newest"}} {
			disk.history = nil
			disk.steps = nil
			check(t, k.publish(p, next.token, "deep/out", next.content))
			for i, state := range disk.history {
				returned := i == len(disk.history)-1
				state.eachCrashState(func(d *diskState) {
					states++
					got := d.published(k.name == "directory", "deep/out")
					tokenPath := filepath.Join(hiddenDir, digest("s"), "token")
					token := d.read(tokenPath)
					ownerPath := filepath.Join(hiddenDir, "owners", digest("deep/out"), "token")
					owner := d.read(ownerPath)
					stillPrevious := got == previous && !returned
					tokenLags := strings.HasPrefix(got, "new") && !strings.Contains(token, "72")
					switch {
					case got != next.content && !stillPrevious:
						t.Errorf("after %s: found %q while publishing %q", disk.steps[i], got, next.content)
					case got != "" && owner == "":
						t.Errorf("after %s: %q has no owner", disk.steps[i], got)
					case token == torn, tokenLags:
						t.Errorf("after %s: found %q with token file %q", disk.steps[i], got, token)
					}
				})
			}
			previous = next.content
		}
		if states < 100 {
			t.Errorf("checked only %d states", states)
		}
	})
}

// TestOrderOfDiskOperations documents the disk operations of one publication.
func TestOrderOfDiskOperations(t *testing.T) {
	root := newRoot(t)
	disk := newRecorder(root)
	p := &Publisher{root: root, disk: disk}
	check(t, publishTree(p, 71, "out", "old"))
	disk.steps = nil
	check(t, publishTree(p, 72, "out", "new"))
	want := []string{
		"mkdir root/.fence/<digest>/stage-<id>",
		"mkdir root/.fence/<digest>/stage-<id>/output",
		"sync root/.fence/<digest>/stage-<id>/output/a",
		"sync root/.fence/<digest>/stage-<id>/output/b/c/d",
		"sync root/.fence/<digest>/stage-<id>/output/b/c",
		"sync root/.fence/<digest>/stage-<id>/output/b",
		"sync root/.fence/<digest>/stage-<id>/output",
		"rename to root/.fence/<digest>/trees/<digest>/72-<id>",
		"sync root/.fence/<digest>/trees/<digest>",
		"link root/.fence/<digest>/link-<id>",
		"create root/.fence/<digest>/token-<id>",
		"sync root/.fence/<digest>/token-<id>",
		"rename to root/.fence/<digest>/token",
		"sync root/.fence/<digest>",
		"rename to root/out",
		"sync root",
		"create root/.fence/<digest>/trees/<digest>/<record>",
		"remove root/.fence/<digest>/stage-<id>",
	}
	if !slices.Equal(disk.steps, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(disk.steps, "\n"), strings.Join(want, "\n"))
	}
}

// stablePath replaces the parts of path that vary between runs.
func stablePath(path string) string {
	parts := strings.Split(path, string(filepath.Separator))
	for i, part := range parts {
		prefix, id, _ := strings.Cut(part, "-")
		switch {
		case len(id) == 32 && strings.Contains(prefix, "_"):
			parts[i] = "<record>"
		case len(part) == 64:
			parts[i] = "<digest>"
		case len(id) == 32:
			parts[i] = prefix + "-<id>"
		}
	}
	path = strings.Join(parts, "/")
	if _, below, ok := strings.Cut(path, "/root"); ok {
		return "root" + below
	}
	return path
}
