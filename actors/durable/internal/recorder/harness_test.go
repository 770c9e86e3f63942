package recorder

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/files"
	"github.com/leasekeeper/lkactor/actors/durable/internal/filetest"
	"github.com/leasekeeper/lkactor/sequencer/history"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestMain(m *testing.M) {
	files.Sync = filetest.Sync
	m.Run()
}

var tempDir = filetest.TempDir

// open returns a recorder without size limits. Any warning fails the test.
func open(t testing.TB, dir string) *Recorder {
	warn := func(message string, args ...any) { t.Error("warning:", message, args) }
	return Open(dir, Config{Cluster: "test", FileBytes: 1 << 40, TotalBytes: 1 << 50, Warn: warn})
}

// warnings collects the warnings of a recorder.
type warnings struct {
	mu   sync.Mutex
	text string
}

func (w *warnings) add(message string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.text += fmt.Sprintln(message, args)
}

func (w *warnings) want(t *testing.T, part string) {
	t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if !strings.Contains(w.text, part) {
		t.Errorf("the warnings are %q, want one about %q", w.text, part)
	}
}

func openWithWarnings(dir string) (*Recorder, *warnings) {
	w := new(warnings)
	return Open(dir, Config{Cluster: "test", FileBytes: 1 << 40, TotalBytes: 1 << 50, Warn: w.add}), w
}

// proposal returns the commands first to last.
func proposal(first, last uint64) *pb.Proposal {
	return &pb.Proposal{Applied: first - 1, Commands: make([]*pb.Command, last-first+1)}
}

// events returns two events for each of the commands first to last.
func events(first, last uint64) (all []*pb.Event) {
	for n := first; n <= last; n++ {
		all = append(all, &pb.Event{Command: n, Token: 1}, &pb.Event{Command: n, Token: 2})
	}
	return all
}

func lines(events ...*pb.Event) (text []byte) {
	for _, e := range events {
		text = history.AppendLine(text, e)
	}
	return text
}

func mark(applied uint64) *pb.Event {
	return &pb.Event{Type: pb.EventType_EVENT_TYPE_PROGRESS, Command: applied, Time: new(timestamppb.Timestamp)}
}

// fileName returns the name of the file that begins with a command.
func fileName(first uint64) string { return history.FileName(mark(first - 1)) }

func writeStart(w io.Writer, applied uint64) error {
	return history.WriteStart(w, "test", mark(applied), []*pb.Event{{Command: applied, Repeated: true}})
}

func record(t testing.TB, r *Recorder, first, last uint64) {
	t.Helper()
	recordEvents(r, proposal(first, last), events(first, last))
}

func recordEvents(r *Recorder, p *pb.Proposal, events []*pb.Event) {
	if r.NeedsFile(p) {
		r.StartFile(mark(p.Applied), func(w io.Writer) error { return writeStart(w, p.Applied) }, func() {})
	}
	r.Append(p, events)
}

// run opens dir, records the commands first to last, and closes it.
func run(t *testing.T, dir string, first, last uint64) {
	t.Helper()
	r := open(t, dir)
	record(t, r, first, last)
	r.Close()
}

// readFile returns what follows the start of a file, which may be compressed.
func readFile(t *testing.T, dir string, file history.File) []byte {
	t.Helper()
	in, err := history.Open(dir, file)
	must(t, err)
	defer in.Close()
	content, err := history.Decompress(bufio.NewReader(in))
	must(t, err)
	data, err := io.ReadAll(content)
	must(t, err)
	var start bytes.Buffer
	must(t, writeStart(&start, file.Applied))
	rest, ok := bytes.CutPrefix(data, start.Bytes())
	if !ok {
		t.Fatalf("%s has the wrong start:\n%s", file.Name, data)
	}
	return rest
}

// wantFiles checks that the files, in name order, hold exactly the given ranges of commands. A file
// that ends with a mark has a period after its range.
func wantFiles(t *testing.T, dir string, want ...string) {
	t.Helper()
	var got []string
	files, _ := history.List(dir)
	for _, file := range files {
		text := readFile(t, dir, file)
		last := file.Applied + uint64(bytes.Count(text, []byte("\n"))/2)
		span := fmt.Sprintf("%d-%d", file.Applied+1, last)
		text, hasMark := bytes.CutSuffix(text, lines(mark(last)))
		if hasMark {
			span += "."
		}
		var found []*pb.Event
		for line := range bytes.Lines(text) {
			e := history.DecodeLine(line)
			found = append(found, &pb.Event{Command: e.GetCommand(), Token: e.GetToken()})
		}
		if !bytes.Equal(lines(found...), lines(events(file.Applied+1, last)...)) {
			t.Fatalf("%s does not have the events of %s:\n%s", file.Name, span, text)
		}
		got = append(got, span)
	}
	if !slices.Equal(got, want) {
		t.Fatalf("files = %v, want %v", got, want)
	}
}
