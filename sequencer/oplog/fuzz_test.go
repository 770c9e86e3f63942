package oplog

import (
	"bytes"
	"encoding/json"
	"reflect"
	"testing"
	"testing/iotest"
	"unicode/utf8"

	"github.com/leasekeeper/lkactor/sequencer/plain"
)

// FuzzDecode checks that the decoder never panics, and that its output depends neither on the
// format nor on the size of reads.
func FuzzDecode(f *testing.F) {
	for _, seed := range []string{
		"",
		"[]",
		"[\n]\n",
		"[1,[],\n{}]",
		`[["acquire",0,"c","l",60],["release",1,"c","l"]]`,
		`["acquire",0,"c","l",60,"shared"]` + "\n" + `["write",3,"l","k","v",9007199254740993]` + "\r\n\n",
		`[["acq\u0075ire",-0,"\ud83d\ude00","\ud800",1e3]]`,
		"[[\"status\",0,\"\xff\"],[\"status\",0,\"\ufffd\"]]",
		`["repeat",5,3,2,["acquire","job{i}","L{i%100}",60]]`,
		`[["repeat",5,3,2,["write","{i+1%2}","{{i}}","{i%0}",1]]]`,
		`[["acquire",1,"c","l",100000000000000000000000000000],["acquire",4611686018427387905]]`,
		"[1,]",
		"1\n2 3",
		"[\"a\nb\"]",
		`[{"lkactor":1,"unit":"ns"}]`,
		`{"lkact\u006fr":1,"lkactor":2}`,
		`[{"lkacto":1},["tick",0]]`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		checkAgainstEncodingJSON(t, text)
		for _, format := range formats {
			ops, err := decodeAll(bytes.NewReader(text), format)
			if _, ok := err.(*SyntaxError); err != nil && !ok {
				t.Errorf("%s: got error %v, want a syntax error or none", format, err)
			}
			slowReader := iotest.OneByteReader(bytes.NewReader(text))
			slowOps, slowErr := decodeAll(slowReader, format)
			if !reflect.DeepEqual(slowOps, ops) || !reflect.DeepEqual(slowErr, err) {
				t.Errorf("%s, byte by byte: got %v, %v; want %v, %v", format, slowOps, slowErr, ops, err)
			}
			for i := range ops {
				checkInvariants(t, &ops[i])
			}
		}
	})
}

// checkAgainstEncodingJSON checks that text is a valid Array log if and only if encoding/json
// parses it as an array. It also checks that the elements decode to the same operations in Lines
// format.
func checkAgainstEncodingJSON(t *testing.T, text []byte) {
	ops, err := decodeAll(bytes.NewReader(text), Array)
	var elements []json.RawMessage
	jsonErr := json.Unmarshal(text, &elements)
	isArray := jsonErr == nil && elements != nil // null also unmarshals without an error
	isHistory := len(elements) > 0 && hasKey(string(elements[0]), "lkactor")
	isLog := isArray && !isHistory
	if isLog != (err == nil) {
		t.Errorf("%q: got error %v, want success: %v", text, err, isLog)
	}
	if !isLog || err != nil {
		return
	}
	var lines bytes.Buffer
	for _, element := range elements {
		lines.Write(bytes.ReplaceAll(element, []byte("\n"), []byte(" "))) // valid strings have no newlines
		lines.WriteByte('\n')
	}
	fromLines, err := decodeAll(&lines, Lines)
	if err != nil || !reflect.DeepEqual(withoutReasons(fromLines), withoutReasons(ops)) {
		t.Errorf("as lines: got %v, %v; want %v", fromLines, err, ops)
	}
}

func checkInvariants(t *testing.T, op *plain.Operation) {
	invalid := op.Kind == plain.Invalid
	hasCode := op.Code != 0
	hasReason := op.Reason != ""
	if hasCode != invalid || hasReason != invalid {
		t.Errorf("%+v: want a code and a reason exactly if the operation is invalid", op)
	}
	for _, name := range []string{op.Client, op.Lock, op.Key, op.Value} {
		if !utf8.ValidString(name) {
			t.Errorf("%q is not valid Unicode", name)
		}
	}
	if !op.WellFormed() {
		t.Errorf("%+v is not well formed", op)
	}
}
