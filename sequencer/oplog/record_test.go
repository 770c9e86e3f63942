package oplog

import (
	"io"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/sequencer/plain"
)

func TestReadRecord(t *testing.T) {
	const log = `{"op":["acquire",1,"a","L",5], "result": ["granted", 1, 6]}
["renew",2,"a","L",5]
{"result":null,"op" : ["read",3,"L","k"]}
{"ops":"op"}
{"op":5,"result":{"a":[1]}}
`
	d := NewDecoder(strings.NewReader(log), "log", Lines)
	var op plain.Operation
	for i, want := range []struct {
		kind   plain.Kind
		record Record
	}{
		{plain.Acquire, Record{`["acquire",1,"a","L",5]`, `["granted", 1, 6]`}},
		{plain.Renew, Record{`["renew",2,"a","L",5]`, ""}},
		{plain.Read, Record{`["read",3,"L","k"]`, "null"}},
		{plain.Invalid, Record{`{"ops":"op"}`, ""}}, // not a record
		{plain.Invalid, Record{"5", `{"a":[1]}`}},
	} {
		r, err := d.ReadRecord(&op)
		if err != nil || op.Kind != want.kind || r != want.record {
			t.Errorf("entry %d: got %v %q, %v; want %v %q", i, op.Kind, r, err, want.kind, want.record)
		}
	}
	if _, err := d.ReadRecord(&op); err != io.EOF {
		t.Errorf("got error %v, want io.EOF", err)
	}
}

func TestReadResult(t *testing.T) {
	log := join(Array, `{"op":[],"result":1}`, `{"ops":1,"results":{}}`, `["granted",1,5]`, `null`)
	d := NewDecoder(strings.NewReader(log), "results", Array)
	for _, want := range []Record{{"[]", "1"}, {"", `{"ops":1,"results":{}}`}, {"", `["granted",1,5]`}, {"", `null`}} {
		if r, err := d.ReadResult(); r != want || err != nil {
			t.Errorf("got %q, %v; want %q", r, err, want)
		}
	}
	if _, err := d.ReadResult(); err != io.EOF {
		t.Errorf("got error %v, want io.EOF", err)
	}
}

func TestMalformedRecords(t *testing.T) {
	const unknownKey = `expected only the keys "op" and "result" in a record, found `
	for text, want := range map[string]string{
		`{"result":1}`:                      `log:2:12: expected the key "op" in a record, found '}'`,
		`{"OP":1,"result":2}`:               `log:2:2: ` + unknownKey + `"OP"`,
		`{"op":[],"Result":2}`:              `log:2:10: ` + unknownKey + `"Result"`,
		`{"a":1,"b":2,"c":3,"d":4,"op":[]}`: `log:2:2: ` + unknownKey + `"a"`,
		`{"op":[],"result":2,"result":3}`:   `log:2:21: expected each key only once in a record, found "result" again`,
		`{"op":[], "\u006fp":[] }`:          `log:2:11: expected each key only once in a record, found "op" again`,
		"{\"op\":[1,\n2],\n \"x\":1}":       `log:4:2: ` + unknownKey + `"x"`,
	} {
		for _, format := range formats {
			if format == Lines && strings.Contains(text, "\n") {
				continue
			}
			input := join(format, "[]", text, "[]")
			d := NewDecoder(strings.NewReader(input), "log", format)
			if _, err := d.ReadResult(); err != nil {
				t.Fatal(err)
			}
			_, err := d.ReadRecord(new(plain.Operation))
			if err == nil || err.Error() != want {
				t.Errorf("%s: got error %v, want %s", format, err, want)
			}
			if _, again := d.ReadResult(); again != err {
				t.Errorf("%s: the next call returned %v, want the same error", format, again)
			}
		}
	}
}
