package durable

import (
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"testing"

	"github.com/leasekeeper/lkactor/actors/durable/internal/files"
	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
)

const sectorBytes = 512

// A volume knows what a power cut can leave of a directory tree. The real files stand for the page
// cache, and the volume remembers each file and each directory as it was last synced. It promises
// no more than POSIX does: any name and any sector that has changed since then may be old or new.
//
// The log is an exception, because etcd's library syncs it without files.Sync. Its files count as
// synced, except between beginLogWrite and endLogWrite.
//
// A volume is safe for concurrent use.
type volume struct {
	root string
	// links has a hard link to each known file, which outlives a rename or a deletion.
	links string

	mu    sync.Mutex
	files []*inode
	dirs  map[string]listing // as last synced, by path
	// tail is the last file of the log, and oldTail its content before the unfinished write.
	tail    string
	oldTail []byte
}

// An inode is a file under any of its names.
type inode struct {
	link   string
	info   fs.FileInfo
	synced []byte
}

// A listing holds the entries of a directory by name.
type listing map[string]*inode

// subdirectory stands for any directory in a listing. Directories are known by their paths.
var subdirectory = new(inode)

// newVolume replaces dir with a volume that holds an image, all of it synced.
func newVolume(dir string, image diskImage) (*volume, error) {
	v := &volume{root: filepath.Join(dir, "root"), links: filepath.Join(dir, "links"), dirs: map[string]listing{}}
	if err := image.writeTo(v.root); err != nil {
		return nil, err
	}
	if err := (diskImage{}).writeTo(v.links); err != nil {
		return nil, err
	}
	err := filepath.WalkDir(v.root, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return v.sync(path)
	})
	return v, err
}

// sync makes the content of a file or the entries of a directory durable.
func (v *volume) sync(path string) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	file, err := v.find(path)
	if err != nil {
		return err
	}
	if file == subdirectory {
		v.dirs[path], err = v.list(path)
		return err
	}
	file.synced, err = os.ReadFile(file.link)
	return err
}

// find returns the file at a path. The caller must hold v.mu.
func (v *volume) find(path string) (*inode, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if info.IsDir() {
		return subdirectory, nil
	}
	for _, file := range slices.Backward(v.files) {
		if os.SameFile(file.info, info) {
			return file, nil
		}
	}
	// Another file may take over the name meanwhile, but only one that was synced, and so is known.
	file := &inode{link: filepath.Join(v.links, strconv.Itoa(len(v.files)))}
	if err := os.Link(path, file.link); err != nil {
		return nil, err
	}
	v.files = append(v.files, file)
	file.info, err = os.Stat(file.link)
	return file, err
}

// list returns the current entries of a directory. The caller must hold v.mu.
func (v *volume) list(dir string) (listing, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	list := listing{}
	for _, e := range entries {
		file, err := v.find(filepath.Join(dir, e.Name()))
		if errors.Is(err, fs.ErrNotExist) {
			continue // another goroutine has just renamed or deleted it
		}
		if err != nil {
			return nil, err
		}
		list[e.Name()] = file
	}
	return list, nil
}

// beginLogWrite makes whatever is now written to the log in dir count as unsynced.
func (v *volume) beginLogWrite(dir string) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.tail != "" {
		return nil // a process was killed during its write
	}
	names, err := fs.Glob(os.DirFS(dir), "*.wal")
	if err != nil {
		return err
	}
	v.tail = filepath.Join(dir, slices.Max(names))
	v.oldTail, err = os.ReadFile(v.tail)
	return err
}

func (v *volume) endLogWrite() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.tail = ""
	v.oldTail = nil
}

// image returns what a power cut could leave now, without the directories that have the name omit.
// No file may change meanwhile.
func (v *volume) image(rng *rand.Rand, omit string) (diskImage, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	cut := &powerCut{volume: v, rng: rng, lossPercent: pick(rng, 100, 50, 50, 10), omit: omit, image: diskImage{}}
	return cut.image, cut.addDir(v.root)
}

// A powerCut builds one image of a volume, whose mutex must be held.
type powerCut struct {
	*volume
	rng         *rand.Rand
	lossPercent int
	omit        string
	image       diskImage
}

// loses decides the fate of one change that was not synced.
func (c *powerCut) loses() bool { return c.rng.IntN(100) < c.lossPercent }

func (c *powerCut) addDir(dir string) error {
	current, err := c.list(dir)
	if err != nil {
		return err
	}
	synced := c.dirs[dir]
	all := maps.Clone(current)
	maps.Copy(all, synced)
	for name := range all {
		file := current[name]
		librarySynced := file != nil && filepath.Base(dir) == store.LogDir
		if !librarySynced && c.loses() {
			file = synced[name]
		}
		path := filepath.Join(dir, name)
		switch {
		case file == nil || name == c.omit:
			continue
		case file == subdirectory:
			err = c.addDir(path)
		default:
			err = c.addFile(path, file)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *powerCut) addFile(path string, file *inode) error {
	data, err := os.ReadFile(file.link)
	if err != nil {
		return err
	}
	switch {
	case filepath.Ext(path) != ".wal":
		data = c.tear(file.synced, data)
	case path == c.tail:
		data = c.tear(c.oldTail, data)
	case c.tail != "" && path > c.tail:
		return nil // the write has begun this file, but only after it had synced the previous one
	}
	relative, err := filepath.Rel(c.root, path)
	c.image[relative] = data
	return err
}

// tear returns a mix of the sectors of two versions of a file.
func (c *powerCut) tear(synced, written []byte) []byte {
	size := len(written)
	if c.loses() {
		size = len(synced)
	} else if grown := len(written) - len(synced); grown > 0 && c.loses() {
		size -= c.rng.IntN(grown)
	}
	torn := make([]byte, size)
	copy(torn, synced)
	for start := 0; start < min(size, len(written)); start += sectorBytes {
		if !c.loses() {
			end := min(start+sectorBytes, len(written))
			copy(torn[start:], written[start:end])
		}
	}
	return torn
}

// A diskImage holds the files of a directory tree, by their relative paths.
type diskImage map[string][]byte

// writeTo replaces a directory with the image.
func (image diskImage) writeTo(dir string) error {
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, files.DirMode); err != nil {
		return err
	}
	for name, data := range image {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), files.DirMode); err != nil {
			return err
		}
		if err := os.WriteFile(path, data, files.FileMode); err != nil {
			return err
		}
	}
	return nil
}

func skipWithoutDirectorySyncs(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows cannot sync a directory, so a simulated power cut would lose every file")
	}
}

// This is the control for the power cuts of TestSimulation. It replaces a file by a rename.
func TestVolumeLosesWhatIsNotSynced(t *testing.T) {
	t.Parallel()
	skipWithoutDirectorySyncs(t)
	for _, test := range []struct {
		syncFile, syncDir bool
		want              []string
	}{
		{true, true, []string{"new"}},
		{true, false, []string{"new", "old"}},
		{false, true, []string{"corrupt", "new"}},
		{false, false, []string{"corrupt", "new", "old"}},
	} {
		v, err := newVolume(tempDir(t), diskImage{"file": []byte("old")})
		must(t, err)
		temp := filepath.Join(v.root, "temp")
		must(t, os.WriteFile(temp, []byte("new"), files.FileMode))
		if test.syncFile {
			must(t, v.sync(temp))
		}
		must(t, os.Rename(temp, filepath.Join(v.root, "file")))
		if test.syncDir {
			must(t, v.sync(v.root))
		}

		rng := rand.New(rand.NewPCG(1, 0))
		outcomes := map[string]bool{}
		for range 200 {
			image, err := v.image(rng, "")
			must(t, err)
			content := string(image["file"])
			if content != "old" && content != "new" {
				content = "corrupt"
			}
			outcomes[content] = true
		}
		if got := slices.Sorted(maps.Keys(outcomes)); !slices.Equal(got, test.want) {
			t.Errorf("%+v: the outcomes are %v", test, got)
		}
	}
}
