package escape

import (
	"bytes"
	"errors"
	"testing"
)

// The output must not depend on how the input is split into writes.
func TestWriter(t *testing.T) {
	text := []byte(`["granted",1,"é` + "\u202e\u009b\x7f\u2028日\U0001f600\U000e0041" + `"]` + "\n")
	want := JSON(nil, text)
	if bytes.Equal(want, text) {
		t.Fatal("the input needs no escaping")
	}
	for first := range len(text) + 1 {
		for second := first; second <= len(text); second++ {
			var out bytes.Buffer
			w := NewWriter(&out)
			for _, part := range [][]byte{text[:first], text[first:second], text[second:]} {
				if n, err := w.Write(part); n != len(part) || err != nil {
					t.Fatalf("Write = %d, %v; want %d, nil", n, err, len(part))
				}
			}
			if !bytes.Equal(out.Bytes(), want) {
				t.Fatalf("split at %d and %d: got %q, want %q", first, second, out.Bytes(), want)
			}
		}
	}
	var out bytes.Buffer
	_, _ = NewWriter(&out).Write([]byte("a\xffb\x80\xe2("))
	if out.String() != `a\ufffdb\ufffd\ufffd(` {
		t.Errorf("invalid UTF-8 was written as %q", out.String())
	}
	if _, err := NewWriter(fullDisk{}).Write(text); !errors.Is(err, errFull) {
		t.Errorf("got error %v, want %v", err, errFull)
	}
}

var errFull = errors.New("disk full")

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, errFull }
