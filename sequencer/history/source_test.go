package history_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestFileThatEndsOneCommandEarlierRevivesNoLease(t *testing.T) {
	s, members, dirs := newService(t, 2)
	id := s.open("u", "job", time.Hour)
	token := s.lock(id, "L")
	must(t, members[1].Stop())
	s.send("u", &pb.ReleaseRequest{SessionId: id, Lock: "L", Token: token})
	must(t, members[0].Stop())

	if got, want := text(searchAll(t, dirs...).Events), text(s.events); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestFileThatBreaksOffWithinCommandRevivesNoLease(t *testing.T) {
	s, members, dirs := newService(t, 2)
	id := s.open("u", "job", time.Hour)
	s.lock(id, "L")
	s.lock(id, "M")
	s.send("u", &pb.CloseSessionRequest{SessionId: id})
	must(t, members[0].Stop())
	must(t, members[1].Stop())

	// The first member has the mark that completes the last command.
	paths, err := filepath.Glob(filepath.Join(dirs[1], "*"))
	must(t, err)
	whole, err := os.ReadFile(paths[0])
	must(t, err)
	const mark = `{"command":"5","type":"EVENT_TYPE_PROGRESS","time":"2026-03-01T00:00:00.000000Z"}` + "\n"
	must(t, os.WriteFile(filepath.Join(dirs[0], filepath.Base(paths[0])), []byte(string(whole)+mark), 0o600))

	lines := bytes.SplitAfter(whole, []byte("\n"))
	for n := 2; n < len(lines); n++ {
		must(t, os.WriteFile(paths[0], bytes.Join(lines[:n], nil), 0o600))
		if got, want := text(searchAll(t, dirs...).Events), text(s.events); got != want {
			t.Errorf("with %d lines, got\n%swant\n%s", n, got, want)
		}
	}
}
