package oplog

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestDetect(t *testing.T) {
	const op = `["status",0,"a"]`
	failure := errors.New("failure")
	for _, test := range []struct {
		log     string
		want    Format
		decided bool // without reading on
	}{
		{op + "\n[", Lines, true},
		{"\n " + op + "\r\n\n" + op, Lines, true},
		{"[]\n" + op, Array, true},
		{op + "\n", Lines, true},
		{op, Lines, false},
		{`["status","0"]` + "\n", Lines, true},
		{`["status",0,]` + "\n", Lines, true},
		{`["granted",1,30]` + "\n", Lines, true},
		{`{"op":[` + "\n", Lines, true},
		{`"ok"` + "\n", Lines, true},
		{`["x",5,` + op + "]\n", Array, false},
		{`["status",` + op + "]\n", Array, false},
		{`["repeat",0,2,1,` + op + "]\n", Lines, true},
		{`["granted",2,36,["status"]]` + "\n", Lines, true},
		{`["ok",null]` + "\n", Array, false},
		{`["ok",null]` + "\n[", Lines, true},
		{`[{"op":` + op + "}]\n", Array, false},
		{"name,time\n", Array, true},
		{"", Array, false},
		{"[[", Array, true},
		{"[\n1", Array, true},
		{`["status",` + "\n", Array, true},
		{"{\n", Array, true},
	} {
		format, log := Detect(io.MultiReader(strings.NewReader(test.log), iotest.ErrReader(failure)))
		if decided := log.(*lookahead).err == nil; format != test.want || decided != test.decided {
			t.Errorf("%q: got %v and decided = %t, want %v and %t", test.log, format, decided, test.want, test.decided)
		}
		if text, err := io.ReadAll(log); string(text) != test.log || err != failure {
			t.Errorf("%q: read %q and the error %v", test.log, text, err)
		}
	}
}

func TestDecodeText(t *testing.T) {
	failure := errors.New("failure")
	for input, want := range map[string]string{
		"":                      "",
		"[\xfc]":                "[\xfc]",
		"\xfc[]":                "\xfc[]",
		"\ufeff[\xfc]":          "[\xfc]",
		"\xff\xfe[\x00\xfc\x00": "[ü",
		"\xfe\xff\x00[\x00\xfc": "[ü",
	} {
		text, err := io.ReadAll(DecodeText(io.MultiReader(strings.NewReader(input), iotest.ErrReader(failure))))
		if string(text) != want || err != failure {
			t.Errorf("%q: read %q and the error %v, want %q", input, text, err, want)
		}
	}
}
