package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	unknownFormat      = 7
	unknownFormatError = "unsupported format 7: this lkactor supports only format 4; " +
		"use a release that supports format 7"
)

// readTree returns the mode and content of everything in a directory, by path.
func readTree(t *testing.T, dir string) map[string]string {
	tree := make(map[string]string)
	must(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		must(t, err)
		var data []byte
		if !info.IsDir() {
			data, err = os.ReadFile(path)
		}
		tree[path] = info.Mode().String() + string(data)
		return err
	}))
	return tree
}

// countEntries returns the number of files and directories below dir.
func countEntries(t *testing.T, dir string) int {
	return len(readTree(t, dir)) - 1 // the tree includes dir itself
}

func TestOpenRefusesAndChangesNothing(t *testing.T) {
	t.Parallel()
	type setup = func(t *testing.T, dir string)
	used := func(t *testing.T, dir string) {
		m := start(t, dir, Config{})
		m.acquire("L")
		m.stop()
	}
	with := func(name, text string) setup {
		return func(t *testing.T, dir string) {
			path := filepath.Join(dir, name)
			must(t, os.WriteFile(path, []byte(text), 0o600))
		}
	}
	without := func(name string) setup {
		return func(t *testing.T, dir string) {
			used(t, dir)
			path := filepath.Join(dir, name)
			must(t, os.RemoveAll(path))
		}
	}
	inUse := func(t *testing.T, dir string) {
		j, err := Open(dir, Config{})
		must(t, err)
		t.Cleanup(func() { must(t, j.Close()) })
		synctest.Wait() // the log allocates its next file in the background
	}
	inFormat := func(format int) setup {
		return func(t *testing.T, dir string) {
			used(t, dir)
			with(store.IdentityFile, fmt.Sprintf(`{"lkactor_member":%d,"unknown_field":1}`, format))(t, dir)
			wantError(t, verify(dir), filepath.Join(dir, store.IdentityFile)+": unsupported format")
		}
	}
	clusterMember := func(t *testing.T, dir string) {
		c := newCluster(t, Config{})
		c.lead("a").acquire("L")
		c.stopAll()
		source := os.DirFS(c.members["a"].dir)
		must(t, os.CopyFS(dir, source))
	}
	lostSnapshot := func(t *testing.T, dir string) {
		restoreInto(t, dir)
		snapshots := filepath.Join(dir, store.SnapshotDir)
		must(t, os.RemoveAll(snapshots))
	}
	corruptSnapshot := func(t *testing.T, dir string) {
		used(t, dir)
		must(t, os.Truncate(snapshotFiles(t, dir)[0], 1))
	}
	members := func(a, b string) Config {
		return Config{Cluster: &Cluster{Members: map[string]string{"a": a, "b": b}}}
	}
	alone := Config{Cluster: &Cluster{Members: map[string]string{"a": "localhost:1"}}}
	exposed := members("localhost:1", "localhost:2")
	exposed.Cluster.Listen = ":1"
	hasty := members("localhost:1", "localhost:2")
	hasty.Cluster.Timeout = minTimeout - 1

	for name, test := range map[string]struct {
		setup   setup
		options Config
		want    string
	}{
		"another member":   {used, Config{Member: "b"}, `belongs to member "a", not "b"; set Config.Member`},
		"higher format":    {inFormat(unknownFormat), Config{}, "member.json: " + unknownFormatError},
		"lower format":     {inFormat(member.Format - 1), Config{}, "member.json: unsupported format 3"},
		"foreign file":     {with("notes.txt", "x"), Config{}, "contains notes.txt"},
		"missing log":      {without(store.LogDir), Config{}, "replace this member or restore a backup"},
		"missing mark":     {without(store.MarkFile), Config{}, "replace this member or restore a backup"},
		"missing identity": {without(store.IdentityFile), Config{}, "no member.json; if a member has used it"},
		"missing snapshot": {lostSnapshot, Config{}, "a snapshot is missing"},
		"corrupt snapshot": {corruptSnapshot, Config{}, "replace this member or restore a backup"},
		"missing list":     {clusterMember, Config{}, "set Config.Cluster"},
		"in use":           {inUse, Config{}, fmt.Sprint("process ", os.Getpid())},
		"beyond loopback":  {nil, members("10.0.0.1:1", "localhost:2"), "beyond loopback; set Cluster.TLS"},
		"no address":       {nil, members("", "localhost:2"), `no address for "a"`},
		"same address":     {nil, members("localhost:1", "localhost:1"), `"a" and "b" have the same address`},
		"empty and alone":  {nil, alone, "list all"},
		"no port":          {nil, members("localhost", "localhost:2"), "host:port"},
		"any port":         {nil, members("localhost:1", "localhost:0"), "host:port"},
		"any host":         {nil, members("localhost:1", "0.0.0.0:2"), "host:port"},
		"exposed peer":     {nil, members("localhost:1", "b.example:2"), "beyond loopback"},
		"exposed listener": {nil, exposed, "Cluster.Listen: :1 is beyond loopback"},
		"short timeout":    {nil, hasty, "must be at least 20ms"},
	} {
		runBubble(t, name, func(t *testing.T) {
			dir := tempDir(t)
			if test.setup != nil {
				test.setup(t, dir)
			}
			before := readTree(t, dir)
			_, err := Open(dir, test.options)
			wantError(t, err, test.want)
			after := readTree(t, dir)
			equal(t, "directory unchanged", maps.Equal(before, after), true)
		})
	}
}

func TestFilesArePrivate(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "a", "b")
	m := start(t, dir, Config{})
	m.acquire("L")
	must(t, m.snapshot(t.Context()))
	m.stop()
	for path, entry := range readTree(t, dir) {
		groupAndOther := entry[len("drwx"):len("drwxrwxrwx")]
		equal(t, "group and other permissions of "+path, groupAndOther, "------")
	}
}

func TestRelativePathSurvivesChdir(t *testing.T) {
	t.Chdir(t.TempDir())
	m := start(t, "locks", Config{})
	t.Chdir(t.TempDir())
	m.acquire("L")
	must(t, m.snapshot(t.Context()))
	m.stop()
	equal(t, "files in the new working directory", countEntries(t, "."), 0)
}

// Between fork and exec, a child process shares the descriptor that locks the directory.
func TestReopenWhileForking(t *testing.T) {
	var forkers sync.WaitGroup
	t.Cleanup(forkers.Wait)
	for range 2 {
		forkers.Go(func() {
			for t.Context().Err() == nil {
				_ = exec.Command("true").Run()
			}
		})
	}
	dir := tempDir(t)
	for range 100 {
		j, err := Open(dir, Config{})
		must(t, err)
		must(t, j.Close())
	}
}

// The log creates its files by path, so a member must not continue in a directory that has moved.
func TestMovedDirectory(t *testing.T) {
	t.Parallel()
	for _, replaced := range []bool{false, true} {
		runBubble(t, fmt.Sprint("replaced=", replaced), func(t *testing.T) {
			dir := filepath.Join(tempDir(t), "locks")
			m := start(t, dir, Config{})
			m.acquire("L")
			must(t, os.Rename(dir, dir+".old"))
			if replaced {
				must(t, os.Mkdir(dir, 0o700))
			}
			time.Sleep(2 * time.Second)
			wantError(t, m.engine.Err(), "was moved")
			_ = m.shutDown()
			if replaced {
				equal(t, "files in the new directory", countEntries(t, dir), 0)
			}
			m = start(t, dir+".old", Config{})
			equal(t, "position", m.acquire("L").Position, 1)
		})
	}
}

func TestWaitingMemberStopsIfItsDirectoryIsReplaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newStoppedCluster(t, "a", "b")
		a := c.start("a")
		a.wantWaiting("all members must be running")
		must(t, os.Rename(a.dir, a.dir+".old"))
		restoreInto(t, a.dir)
		c.start("b")
		wantError(t, a.awaitFailure(), "was moved")

		token := c.start("a").acquire("M").GetLease().GetToken()
		equal(t, "the token is above the restored floor", token > 1000, true)
	})
}

func TestHistoryDoesNotRecreateMovedDirectory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(tempDir(t), "locks")
		j, err := Open(dir, Config{})
		must(t, err)
		must(t, os.Rename(dir, dir+".old"))
		m, err := startEngine(t, j, actors.Config{})
		must(t, err)
		wantError(t, m.awaitFailure(), "was moved")
		_, err = os.Stat(dir)
		equal(t, "the directory is absent", os.IsNotExist(err), true)
	})
}

func TestFailureAfterAMoveMatchesErrMoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(tempDir(t), "locks")
		m := start(t, dir, Config{})
		m.acquire("L")
		synctest.Wait()
		must(t, os.Rename(dir, dir+".old"))
		m.parts.fail(os.ErrNotExist) // as when a snapshot was being written
		err := m.awaitFailure()
		equal(t, "matches ErrMoved", errors.Is(err, ErrMoved), true)
		equal(t, "matches the cause", errors.Is(err, os.ErrNotExist), true)
	})
}

func TestIdleServerNoticesEmptiedDirectory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := tempDir(t)
		m := start(t, dir, Config{})
		time.Sleep(time.Minute)
		entries, err := os.ReadDir(dir)
		must(t, err)
		for _, entry := range entries {
			must(t, os.RemoveAll(filepath.Join(dir, entry.Name())))
		}
		time.Sleep(2 * time.Second)
		wantError(t, m.engine.Err(), "was moved or deleted")
		_ = m.shutDown()
	})
}

func TestCloseFailsRunningEngine(t *testing.T) {
	t.Parallel()
	for range sized(4, 40) {
		m := start(t, tempDir(t), Config{})
		m.acquire("L")
		var calls sync.WaitGroup
		for range 4 {
			calls.Go(func() {
				for range 100 {
					_ = m.snapshot(t.Context())
				}
			})
		}
		must(t, m.Close())
		calls.Wait()
		wantError(t, m.try(openRequest()).GetError(), "closed")
		wantError(t, m.try(&pb.GetLockRequest{Lock: "L"}).GetError(), "closed")
		wantError(t, m.awaitFailure(), "closed")
	}
}

func TestOpenFromSymlinkedWorkingDirectory(t *testing.T) {
	root := t.TempDir()
	release := filepath.Join("releases", "5")
	current := filepath.Join(root, "current")
	err := os.MkdirAll(filepath.Join(root, release), 0o700)
	must(t, err)
	must(t, os.Symlink(release, current))
	t.Chdir(current)
	j, err := Open("../data", Config{})
	must(t, err)
	must(t, j.Close())
	_, err = os.Stat(filepath.Join(root, "releases", "data", store.IdentityFile))
	must(t, err)
}

func TestSingleServerLeadsAtOnce(t *testing.T) {
	runBubble(t, "new and restarted", func(t *testing.T) {
		dir := tempDir(t)
		for range 2 {
			began := time.Now()
			m := start(t, dir, Config{})
			m.openSession()
			equal(t, "served before the election timeout", time.Since(began) < DefaultTimeout/10, true)
			m.stop()
		}
	})
}

// An unset variable must not start a new lock service in the working directory.
func TestEmptyDirectoryNameIsRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	_, err := Open("", Config{})
	wantError(t, err, "the name of the data directory is empty")
}

// The web framework Fiber overwrites the strings of a request once its handler has returned.
func TestOpenCopiesBorrowedStrings(t *testing.T) {
	t.Parallel()
	var buffers [][]byte
	borrow := func(text string) string {
		buffer := []byte(text)
		buffers = append(buffers, buffer)
		return unsafe.String(&buffer[0], len(buffer))
	}
	const address = "127.0.0.1:1"
	dir := t.TempDir()
	members := map[string]string{borrow("orders"): borrow(address)}
	cluster := &Cluster{Members: members, Listen: borrow(address), Join: true}
	j, err := Open(borrow(dir), Config{Member: borrow("orders"), Cluster: cluster})
	must(t, err)
	defer j.Close()
	for _, buffer := range buffers {
		clear(buffer)
	}

	got := []string{j.store.Dir(), j.config.Member, j.config.Cluster.Listen, j.config.Cluster.Members["orders"]}
	if want := []string{dir, "orders", address, address}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
