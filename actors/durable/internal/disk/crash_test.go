package disk

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
)

// A crash during a commit leaves a mix of old and new data pages, and an old or torn meta page.
// Every such file must open with all the entries that were acknowledged before the commit.
func TestCrashDuringCommit(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	s := openFast(t, path, Options{})
	logs := entries(1, 60, 1)
	store(t, s, logs[:40])
	if err := s.SetUint64([]byte("CurrentTerm"), 7); err != nil {
		t.Fatal(err)
	}
	if err := s.DeleteRange(1, 9); err != nil { // creates free pages
		t.Fatal(err)
	}
	if err := s.SetUint64([]byte("CurrentTerm"), 8); err != nil {
		t.Fatal(err)
	}

	commits := []struct {
		name          string
		commit        func() error
		before, after []*raft.Log
	}{
		{"append", func() error { return s.StoreLogs(logs[40:]) }, logs[9:40], logs[9:]},
		{"compact", func() error { return s.DeleteRange(10, 30) }, logs[9:], logs[30:]},
		{"truncate", func() error { return s.DeleteRange(45, 60) }, logs[30:], logs[30:44]},
		{"value", func() error { return s.Set([]byte("name"), []byte("a")) }, logs[30:44], logs[30:44]},
	}
	for i, c := range commits {
		before := readFile(t, path)
		if err := c.commit(); err != nil {
			t.Fatal(err)
		}
		mixes := 50
		if i == 0 {
			mixes = 300
		}
		checkCrashes(t, c.name, before, readFile(t, path), mixes, c.before, c.after)
	}
}

// checkCrashes opens the files that a crash during a commit can leave behind. before and after are
// the file's content on either side of the commit, and mixes is the number of random combinations
// of their pages to try.
func checkCrashes(t *testing.T, name string, before, after []byte, mixes int, acknowledged, committed []*raft.Log) {
	t.Helper()
	path := newPath(t)
	size := os.Getpagesize()
	if len(after) > len(before) { // bbolt grows the file before it writes
		before = append(slices.Clone(before), make([]byte, len(after)-len(before))...)
	}

	meta := -1     // the offset of the changed meta page
	var data []int // the offsets of the changed data pages
	for at := 0; at < len(after); at += size {
		if bytes.Equal(before[at:at+size], after[at:at+size]) {
			continue
		}
		if at < 2*size {
			meta = at
		} else {
			data = append(data, at)
		}
	}
	if meta < 0 || len(data) == 0 {
		t.Fatalf("%s: the commit changed meta page %d and data pages %d, want both kinds", name, meta, data)
	}

	start := func(how string, file []byte, want []*raft.Log) {
		t.Helper()
		overwrite(t, path, file)
		s, err := open(path, Options{}, noSync())
		if err != nil {
			t.Fatalf("%s, %s: %v", name, how, err)
		}
		defer s.Close()
		got, err := content(s)
		if err != nil || !equalEntries(got, want) {
			t.Fatalf("%s, %s: got %d entries and error %v, want %d entries", name, how, len(got), err, len(want))
		}
		if term, err := s.GetUint64([]byte("CurrentTerm")); term != 8 || err != nil {
			t.Fatalf("%s, %s: term = %d, %v; want 8", name, how, term, err)
		}
	}
	mix := func(isNew func(page int) bool) []byte {
		file := slices.Clone(before)
		for i, at := range data {
			if isNew(i) {
				copy(file[at:at+size], after[at:at+size])
			}
		}
		return file
	}

	for only := range data {
		start(fmt.Sprintf("page %d new", only), mix(func(i int) bool { return i == only }), acknowledged)
		start(fmt.Sprintf("page %d old", only), mix(func(i int) bool { return i != only }), acknowledged)
	}
	for seed := range uint64(mixes) {
		r := rand.New(rand.NewPCG(seed, 0))
		image := mix(func(int) bool { return r.IntN(2) == 0 })
		start(fmt.Sprintf("random pages, seed %d", seed), image, acknowledged)
	}
	for torn := 0; torn < headerBytes+metaBytes; torn += 8 {
		file := mix(func(int) bool { return true })
		copy(file[meta:meta+torn], after[meta:meta+torn])
		start(fmt.Sprintf("meta page torn after %d bytes", torn), file, acknowledged)
	}
	start("all pages new", after, committed)
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	file, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return file
}
