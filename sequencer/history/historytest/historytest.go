// Package historytest supports lkactor's own tests and benchmarks by writing histories from
// commands with chosen timestamps. The package is plumbing, with no compatibility promise.
package historytest

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/feed"
	"github.com/leasekeeper/lkactor/sequencer/history"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// Cluster is the ID in the header of each file.
const Cluster = "test"

// An Engine applies commands to a live machine, and records them as a member does. It is not safe
// for concurrent use.
type Engine struct {
	machine *machine.Machine
	feed    *feed.Feed
	members []*Member
}

// NewEngine returns an empty engine. Its first command must be a tick with the wall-clock time.
func NewEngine() *Engine {
	e := &Engine{machine: machine.NewLive(), feed: feed.New(0)}
	e.machine.Observe(machine.Observer{
		Event:   func(change *lease.Event) { e.feed.Add(change, e.machine.Epoch()) },
		Dropped: e.feed.DropLock,
	})
	return e
}

// Apply applies a command, and returns its response and its events.
func (e *Engine) Apply(cmd *pb.Command) (*pb.Response, []*pb.Event) {
	for _, m := range e.members {
		m.prepare(cmd)
	}
	e.feed.StartRecording()
	e.feed.Before(cmd, e.machine)
	resp := e.machine.Apply(cmd)
	e.feed.After(cmd, resp, e.machine)
	events := e.feed.StopRecording()
	for _, m := range e.members {
		m.record(events)
	}
	return resp, events
}

// Mark returns the mark of the latest command.
func (e *Engine) Mark() *pb.Event { return e.feed.Clock(e.machine).Mark() }

// State returns the events that a new file would repeat.
func (e *Engine) State() []*pb.Event {
	snapshot := e.machine.Snapshot()
	defer snapshot.Close()
	events, _ := e.feed.Clock(e.machine).Repeat(snapshot) // only an actor's snapshot can fail
	return events
}

// A Member keeps the history of an Engine in a directory. A file appears when it ends.
type Member struct {
	// FileBytes, if not 0, is the size at which a file ends by itself.
	FileBytes int
	// Compress makes EndFile compress the file.
	Compress bool

	engine    *Engine
	dir       string
	stopped   bool
	name      string // of the current file, or empty
	content   []byte
	startSize int
	err       error
}

// NewMember returns a member that records from the next command on.
func (e *Engine) NewMember(dir string) *Member {
	m := &Member{engine: e, dir: dir, err: os.MkdirAll(dir, 0o777)}
	e.members = append(e.members, m)
	return m
}

func (m *Member) prepare(next *pb.Command) {
	if m.FileBytes > 0 && len(m.content) >= max(m.FileBytes, 2*m.startSize) {
		m.EndFile()
	}
	if m.stopped || m.name != "" {
		return
	}
	mark := m.engine.Mark()
	mark.Time = cmp.Or(mark.Time, next.GetTick().GetWallTime())
	var start bytes.Buffer
	m.fail(history.WriteStart(&start, Cluster, mark, m.engine.State()))
	m.name = history.FileName(mark)
	m.content = start.Bytes()
	m.startSize = start.Len()
}

func (m *Member) record(events []*pb.Event) {
	if m.name == "" {
		return
	}
	for _, e := range events {
		m.content = history.AppendLine(m.content, e)
	}
}

// EndFile finishes the current file with a mark. The next command begins another.
func (m *Member) EndFile() {
	m.record([]*pb.Event{m.engine.Mark()})
	m.save(m.Compress)
}

// Stop saves the current file as it is, and records nothing until Start. It returns the member's
// first error.
func (m *Member) Stop() error {
	m.save(false)
	m.stopped = true
	return m.err
}

// Start begins a new file with the next command.
func (m *Member) Start() { m.stopped = false }

func (m *Member) save(compress bool) {
	if m.name == "" {
		return
	}
	if compress {
		var compressed bytes.Buffer
		w := history.Compress(&compressed)
		_, err := io.Copy(w, bytes.NewReader(m.content))
		m.fail(errors.Join(err, w.Close()))
		m.name += history.CompressedSuffix
		m.content = compressed.Bytes()
	}
	m.fail(os.WriteFile(filepath.Join(m.dir, m.name), m.content, 0o666))
	m.name = ""
	m.content = nil
}

func (m *Member) fail(err error) { m.err = cmp.Or(m.err, err) }
