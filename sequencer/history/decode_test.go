package history

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"
)

var usualLines = []string{
	`{"command":"7","revision":"3","type":"EVENT_TYPE_GRANTED","time":"2026-03-01T03:00:01.000120Z",` +
		`"since":"2026-03-01T03:00:00.000000Z","repeated":true,"lock":"é","session":{"id":"i","name":"n",` +
		`"user":"u","age":"2","metadata":{"a":"1","b":""}},"mode":"MODE_SHARED","token":"9","limit":4,` +
		`"position":10,"setSize":2,"partial":true,"slot":0,"until":"2026-03-01T04:00:00.000000Z","user":"v"}`,
	`{"command":"8","type":"EVENT_TYPE_SESSION_ENDED","cause":"CAUSE_SESSION_CLOSED","session":{"id":"i"},` +
		`"outcome":{"kind":"OUTCOME_KIND_SUCCEEDED"},"locks":["a","b"]}`,
}

func checkDecodersAgree(t *testing.T, line []byte) {
	if got := decodeUsual(line); got != nil && !proto.Equal(got, decodeAny(line)) {
		t.Errorf("%s decodes to\n%v\nwant\n%v", line, got, decodeAny(line))
	}
}

func TestUsualLinesDecodeAsAnyOther(t *testing.T) {
	for _, text := range usualLines {
		line := []byte(text)
		if decodeUsual(line) == nil {
			t.Errorf("%s needs the slow decoder", line)
		}
		for i := range line {
			checkDecodersAgree(t, line[:i+1])
			checkDecodersAgree(t, []byte(text[:i]+text[i+1:]))
			for _, b := range []byte("09a-+,.\"\\} \x01\xff") {
				damaged := bytes.Clone(line)
				damaged[i] = b
				checkDecodersAgree(t, damaged)
			}
		}
	}
}

func FuzzDecodersAgree(f *testing.F) {
	for _, line := range usualLines {
		f.Add([]byte(line))
	}
	f.Fuzz(checkDecodersAgree)
}
