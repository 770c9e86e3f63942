package history_test

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/sequencer/history"
)

const writes = `{"time":"20000000002","request":{"write":{"lock":"a b\nc","key":"k","value":"SECRET 1","token":"2"}}}
{"time":"20000000003","request":{"write":{"lock":"a b\nc","key":"k2","value":"\"SECRET\" 2","token":"2"}}}
{"time":"20000000004","request":{"write":{"lock":"a b\nc","key":"k","value":"stale SECRET","token":"1"}}}
{"time":"20000000005","request":{"write":{"lock":"a b\nc","key":"empty","token":"2"}}}
{"time":"20000000006","request":{"delete":{"lock":"a b\nc","key":"k","token":"2"}}}
`

func redact(t *testing.T, text string) string {
	t.Helper()
	var out strings.Builder
	must(t, history.Redact(&out, strings.NewReader(text), func(int) error { return nil }))
	if strings.Contains(out.String(), "SEC") {
		t.Errorf("a stored value is visible in:\n%s", &out)
	}
	return out.String()
}

func transcript(t *testing.T, text string) (lines string) {
	t.Helper()
	m, all, err := read(text)
	must(t, err)
	for _, cmd := range all {
		lines += fmt.Sprintln(m.ApplyWithEvents(cmd))
	}
	return lines
}

func TestE3_RedactedFileReplaysAlike(t *testing.T) {
	// The later the split, the more of the values are in the snapshot.
	for split := range strings.Count(commands+writes, "\n") + 1 {
		m, all, err := read(start + commands + writes)
		must(t, err)
		for _, cmd := range all[:split] {
			m.Apply(cmd)
		}
		original := write(t, m, all[split:])
		var zipped bytes.Buffer
		zip := gzip.NewWriter(&zipped)
		fmt.Fprint(zip, original)
		must(t, zip.Close())

		for _, file := range []string{original, zipped.String()} {
			got := transcript(t, redact(t, file))
			if want := transcript(t, original); got != want {
				t.Errorf("split %d: got:\n%swant:\n%s", split, got, want)
			}
		}
	}
}

func TestRedactLeaksNothingFromDamagedFiles(t *testing.T) {
	file := start + commands + writes
	for i := range len(file) {
		_, _, err := read(redact(t, file[:i]))
		if err != nil && i >= len(start) {
			t.Errorf("cut at byte %d: %v", i, err)
		}
		redact(t, file[:i]+"x"+file[i+1:])
		redact(t, start+file[i:])
	}
	redact(t, start+`{"request":{"\u0077rite":{"\u0076alue":"SECRET"}}}`+"\n")
	redact(t, start+`{"lock":{"name":"L","values":{"k":"SECRET"}}}`+"\n")

	_, all, err := read(redact(t, start+commands+"SECRET\n"+writes))
	if len(all) != 6 || !strings.HasPrefix(fmt.Sprint(err), "file:9: the member cannot read this line") {
		t.Errorf("got %d commands and error %v, want 6 and an error in line 9", len(all), err)
	}
}

func TestRedactStopsIfPaceFails(t *testing.T) {
	stop := errors.New("stop")
	err := history.Redact(io.Discard, strings.NewReader(start), func(int) error { return stop })
	if err != stop {
		t.Errorf("got %v, want the error from pace", err)
	}
}
