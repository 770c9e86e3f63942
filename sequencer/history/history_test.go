package history_test

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/sequencer/history"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	header = `{"lkactor":3,"cluster":"test"}` + "\n"
	start  = header + `{"engine":{"clusterVersion":1}}` + "\n"

	commands = `{"time":"1","user":"etl","newSessionId":"s1","request":{"openSession":{"name":"etl-a"}}}
{"time":"2","user":"etl","request":{"acquire":{"sessionId":"s1","seq":"1","lock":"a b\nc"}}}
{"time":"3","newSessionId":"s2","request":{"openSession":{"name":"etl-b","ttl":"60s"}}}
{"time":"4","request":{"acquire":{"sessionId":"s2","seq":"1","lock":"a b\nc"}}}
{"time":"20000000000","tick":{}}
{"time":"20000000001","request":{"keepAlive":{"sessionId":"s2"}}}
`
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(text string) (*machine.Machine, []*pb.Command, error) {
	r, m, err := history.NewReader(strings.NewReader(text), "file")
	if err != nil {
		return nil, nil, err
	}
	var all []*pb.Command
	for {
		cmd, err := r.Next()
		if err == io.EOF {
			return m, all, nil
		}
		if err != nil {
			return nil, all, err
		}
		all = append(all, cmd)
	}
}

func write(t *testing.T, m *machine.Machine, commands []*pb.Command) string {
	var out strings.Builder
	s := m.Snapshot()
	defer s.Close()
	must(t, history.WriteStart(&out, "test", s))
	for _, cmd := range commands {
		must(t, history.WriteLine(&out, cmd))
	}
	return out.String()
}

func TestFormatIsStable(t *testing.T) {
	m, all, err := read(start + commands)
	must(t, err)
	if got := write(t, m, all); got != start+commands {
		t.Errorf("got:\n%swant:\n%s", got, start+commands)
	}
}

func TestE3_FileCanStartAtAnyCommand(t *testing.T) {
	for split := range strings.Count(commands, "\n") {
		original, all, err := read(start + commands)
		must(t, err)
		for _, cmd := range all[:split] {
			original.Apply(cmd)
		}
		replayed, rest, err := read(write(t, original, all[split:]))
		must(t, err)
		got := replayed.OldestRequest()
		if want := original.OldestRequest(); got != want {
			t.Errorf("split %d: the oldest request is from %d, want %d", split, got, want)
		}
		for i, cmd := range all[split:] {
			got, gotEvents := replayed.ApplyWithEvents(rest[i])
			want, wantEvents := original.ApplyWithEvents(cmd)
			if !proto.Equal(got, want) {
				t.Errorf("split %d: response to %v = %v, want %v", split, cmd, got, want)
			}
			if fmt.Sprint(gotEvents) != fmt.Sprint(wantEvents) {
				t.Errorf("split %d: events of %v = %v, want %v", split, cmd, gotEvents, wantEvents)
			}
		}
	}
}

func TestTruncatedLastLine(t *testing.T) {
	for size := range len(commands) {
		_, all, err := read(start + commands[:size])
		var wantErr error
		atLineStart := size == 0 || commands[size-1] == '\n'
		atLineEnd := commands[size] == '\n'
		if !atLineStart && !atLineEnd {
			wantErr = history.ErrTruncated
		}
		// A line that lacks only its newline is still a command.
		want := strings.Count(commands[:size+1], "\n")
		if len(all) != want || !errors.Is(err, wantErr) {
			t.Errorf("%d bytes: got %d commands and %v, want %d and %v", size, len(all), err, want, wantErr)
		}
	}
}

func TestInvalidFiles(t *testing.T) {
	for _, test := range []struct{ text, want string }{
		{"", "file:1: not a history file"},
		{`["inspect",0,"L"]`, "file:1: not a history file"},
		{`{"lkactor":2}`, "file:1: unsupported history format 2: .*use a release that supports format 2"},
		{`{"lkactor":4}`, "file:1: unsupported history format 4: .*use a release that supports format 4"},
		{header, "file:2: .*unexpected EOF"},
		{header + `{"engine":{"clusterVersion":1,"lockCount":1}}` + "\n" + commands, "file:3: reading snapshot"},
		{start + "\n" + `{"typo":1}` + "\n", "file:4: .*typo"},
		{start + `{"clusterVersion":99}`, "file:3: .*upgrade lkactor"},
	} {
		if _, _, err := read(test.text); err == nil || !regexp.MustCompile(test.want).MatchString(err.Error()) {
			t.Errorf("reading %q: got %v, want a match for %q", test.text, err, test.want)
		}
	}
}

func TestDetect(t *testing.T) {
	for text, want := range map[string]bool{
		header:                true,
		` { "lkactor" : 1`:    true,
		"":                    false,
		`[["inspect",0,"L"]]`: false,
		`{"op":["lkactor"]}`:  false,
	} {
		if got := history.Detect([]byte(text)); got != want {
			t.Errorf("Detect(%q) = %v, want %v", text, got, want)
		}
	}
}
