// Package history reads and writes the history files of a live engine (E3). The package is
// plumbing, with no compatibility promise.
//
// A history file has one JSON object per line: a header, the records of a state snapshot, and then
// the commands that were applied to that state. All but the header are protobuf JSON.
//
//	{"lkactor":3,"cluster":"0b0e…"}
//	{"engine":{"clusterVersion":1}}
//	{"time":"1500","user":"etl","newSessionId":"6f1c…","request":{"openSession":{"name":"etl-a"}}}
//
// Applying the commands reproduces every response and event, without any other file.
package history

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"sync"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	// version is the format number. It changes with the rules, because a replay must reproduce every
	// response.
	version = 3

	// maxLineBytes bounds a line. A snapshot record holds all the stored values of its lock.
	maxLineBytes = 1 << 30
)

// ErrTruncated is returned if the last line is incomplete, as it may be while the server is running
// or after a crash.
var ErrTruncated = errors.New("the last line is incomplete")

type header struct {
	Version int    `json:"lkactor"`
	Cluster string `json:"cluster"`
}

var headerPrefix = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^\s*\{\s*"lkactor"\s*:`)
})

// Detect reports whether the first bytes of a file are those of a history file of any version.
func Detect(prefix []byte) bool { return headerPrefix().Match(prefix) }

// WriteStart writes the header and the snapshot with which a file begins. It does not close s.
func WriteStart(w io.Writer, cluster string, s machine.Snapshot) error {
	if err := json.NewEncoder(w).Encode(header{version, cluster}); err != nil {
		return err
	}
	for {
		records, err := s.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		for _, record := range records {
			if err := WriteLine(w, record); err != nil {
				return err
			}
		}
	}
}

// WriteLine writes m as one line of protobuf JSON. Equal messages produce equal bytes.
func WriteLine(w io.Writer, m proto.Message) error {
	text, err := protojson.Marshal(m)
	if err != nil {
		return err
	}
	var line bytes.Buffer
	if err := json.Compact(&line, text); err != nil { // protojson randomizes its white space
		return err
	}
	line.WriteByte('\n')
	_, err = w.Write(line.Bytes())
	return err
}

// A Reader reads the commands of a history file. Its errors start with the file name and line
// number. It is not safe for concurrent use.
type Reader struct {
	name       string
	header     header
	scanner    *bufio.Scanner
	line       int
	incomplete bool // the current line has no newline
}

// NewReader reads the header and the snapshot. It returns a reader that is positioned at the first
// command, and the state to which that command applies. The input may be compressed with gzip. The
// name is used only in errors.
func NewReader(in io.Reader, name string) (*Reader, *machine.Machine, error) {
	r, err := readStart(in, name)
	if err != nil {
		return nil, nil, err
	}
	m, err := machine.Restore(func() (*pb.SnapshotRecord, error) {
		record := new(pb.SnapshotRecord)
		return record, r.read(record)
	})
	if err != nil {
		return nil, nil, r.wrap(err)
	}
	return r, m, nil
}

// ReadEngineState returns the first record of a file's snapshot, which says where in the log the
// file begins. It reads little more than the first two lines.
func ReadEngineState(in io.Reader, name string) (*pb.EngineState, error) {
	r, err := readStart(in, name)
	if err != nil {
		return nil, err
	}
	return r.readEngineState()
}

func (r *Reader) readEngineState() (*pb.EngineState, error) {
	record := new(pb.SnapshotRecord)
	if err := r.read(record); err != nil && err != io.EOF {
		return nil, r.wrap(err)
	}
	if record.GetEngine() == nil {
		return nil, r.wrap(errors.New("the snapshot is missing"))
	}
	return record.GetEngine(), nil
}

// Decompress returns a reader for the content of in, which may be compressed with gzip. It waits
// for only one byte of a text, so that it does not block interactive input.
func Decompress(in *bufio.Reader) (io.Reader, error) {
	const gzipFirstByte = "\x1f" // a control character, with which no text begins
	if first, _ := in.Peek(1); string(first) != gzipFirstByte {
		return in, nil
	}
	return gzip.NewReader(in)
}

// readStart returns a reader that is positioned after the header.
func readStart(in io.Reader, name string) (*Reader, error) {
	in, err := Decompress(bufio.NewReader(in))
	if err != nil {
		return nil, fmt.Errorf("%s:1: %w", name, err)
	}
	r := &Reader{name: name, scanner: bufio.NewScanner(in)}
	r.scanner.Buffer(nil, maxLineBytes)
	r.scanner.Split(func(data []byte, atEOF bool) (int, []byte, error) {
		n, line, err := bufio.ScanLines(data, atEOF)
		r.incomplete = n > 0 && data[n-1] != '\n'
		return n, line, err
	})
	if err := r.readHeader(); err != nil {
		return nil, r.wrap(err)
	}
	return r, nil
}

// Next returns the next command, or io.EOF after the last one.
func (r *Reader) Next() (*pb.Command, error) {
	cmd := new(pb.Command)
	err := r.read(cmd)
	switch {
	case err == io.EOF:
		return nil, err
	case err != nil:
		return nil, r.wrap(err)
	case cmd.GetClusterVersion() > machine.ClusterVersion:
		return nil, r.wrap(fmt.Errorf("cluster version %d is not supported; upgrade lkactor", cmd.GetClusterVersion()))
	}
	return cmd, nil
}

// Line returns the number of the line that was read last, starting at 1.
func (r *Reader) Line() int { return r.line }

func (r *Reader) readHeader() error {
	line, err := r.nextLine()
	if err != nil && err != io.EOF {
		return err
	}
	h := &r.header
	err = json.Unmarshal(line, h)
	switch {
	case err != nil || h.Version < 1:
		return errors.New("not a history file: the header is missing")
	case h.Version != version:
		return fmt.Errorf("unsupported history format %[1]d: this lkactor supports only format %[2]d; "+
			"use a release that supports format %[1]d", h.Version, version)
	}
	return nil
}

func (r *Reader) read(m proto.Message) error {
	line, err := r.nextLine()
	if err != nil {
		return err
	}
	if string(line) == corruptLine {
		return errors.New("the member cannot read this line, because its file is corrupt or truncated")
	}
	err = protojson.Unmarshal(line, m)
	if err != nil && r.incomplete {
		return ErrTruncated
	}
	return err
}

// nextLine returns the next line that is not blank.
func (r *Reader) nextLine() ([]byte, error) {
	for {
		// Count the line before reading it, so that an error names the line that was not read.
		r.line++
		if !r.scanner.Scan() {
			break
		}
		if line := bytes.TrimSpace(r.scanner.Bytes()); len(line) > 0 {
			return line, nil
		}
	}
	if err := r.scanner.Err(); err != nil {
		return nil, err
	}
	return nil, io.EOF
}

func (r *Reader) wrap(err error) error { return fmt.Errorf("%s:%d: %w", r.name, r.line, err) }
