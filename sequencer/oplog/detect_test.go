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
		{op + "\n \n", Array, false}, // a valid array of three invalid operations
		{op, Array, false},
		{"", Array, false},
		{"[[", Array, true},
		{"[\n1", Array, true},
		{`["status",` + "\n", Array, true},
		{"{", Array, true},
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
