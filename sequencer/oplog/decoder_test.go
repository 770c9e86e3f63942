package oplog

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/plain"
)

var formats = []Format{Array, Lines}

// decodeAll returns all operations before the end of the input or the first error.
func decodeAll(r io.Reader, format Format) ([]plain.Operation, error) {
	return readAll(NewDecoder(r, "log", format))
}

func readAll(d *Decoder) (ops []plain.Operation, err error) {
	buf := make([]plain.Operation, 16)
	for {
		n, err := d.Read(buf)
		ops = append(ops, buf[:n]...)
		if err == io.EOF {
			return ops, nil
		}
		if err != nil {
			return ops, err
		}
	}
}

// join lays out entries as a log.
func join(format Format, entries ...string) string {
	if format == Array {
		return "[" + strings.Join(entries, ",\n") + "]"
	}
	return strings.Join(entries, "\n")
}

// longLog returns a log that spans many buffers, and the operations in it.
func longLog(format Format) (log []byte, ops []plain.Operation) {
	var entries []string
	for i := range 5000 {
		op := plain.Operation{
			Kind:   plain.Acquire,
			At:     lease.Instant(i / 3),
			TTL:    lease.Duration(i%60 + 1),
			Client: fmt.Sprint("client-", i%977),
			Lock:   fmt.Sprint("lock/", i%311),
		}
		ops = append(ops, op)
		entries = append(entries, fmt.Sprintf(`["acquire",%d,%q,%q,%d]`, op.At, op.Client, op.Lock, op.TTL))
	}
	return []byte(join(format, entries...)), ops
}

func TestLongLog(t *testing.T) {
	for _, format := range formats {
		log, want := longLog(format)
		if got, err := decodeAll(bytes.NewReader(log), format); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %d operations and error %v, want the original %d", format, len(got), err, len(want))
		}
	}
}

func BenchmarkDecode(b *testing.B) {
	for _, format := range formats {
		b.Run(string(format), func(b *testing.B) {
			log, ops := longLog(format)
			b.SetBytes(int64(len(log)))
			b.ReportAllocs()
			for b.Loop() {
				d := NewDecoder(bytes.NewReader(log), "log", format)
				for {
					_, err := d.Read(ops)
					if err == io.EOF {
						break
					}
					if err != nil {
						b.Fatal(err)
					}
				}
			}
		})
	}
}

func TestReadReturnsOperationsBeforeError(t *testing.T) {
	for format, log := range map[Format]string{Array: `[1,2,!,3]`, Lines: "1\n2\n!\n3\n"} {
		d := NewDecoder(strings.NewReader(log), "log", format)
		ops := make([]plain.Operation, 10)
		if n, err := d.Read(ops); n != 2 || err != nil {
			t.Errorf("%s: first Read = %d, %v; want 2, nil", format, n, err)
		}
		n, err := d.Read(ops)
		if _, ok := err.(*SyntaxError); n != 0 || !ok {
			t.Errorf("%s: second Read = %d, %v; want a syntax error", format, n, err)
		}
		if n, again := d.Read(ops); n != 0 || again != err {
			t.Errorf("%s: third Read = %d, %v; want the same error", format, n, again)
		}
	}
}

// A chunkReader returns one chunk per call, like a terminal.
type chunkReader struct {
	chunks []string
	calls  int
}

func (r *chunkReader) Read(p []byte) (int, error) {
	if r.calls == len(r.chunks) {
		return 0, io.EOF
	}
	r.calls++
	return copy(p, r.chunks[r.calls-1]), nil
}

func TestReadDoesNotWaitForMoreLines(t *testing.T) {
	input := &chunkReader{chunks: []string{"[1]\n\n", "\n", "[2]\n[3]\n[", "4", "]\n"}}
	d := NewDecoder(input, "log", Lines)
	ops := make([]plain.Operation, 10)
	for _, want := range []struct {
		n     int
		calls int
		text  string
	}{{1, 1, "[1]"}, {2, 3, "[3]"}, {1, 5, "[4]"}} {
		n, err := d.Read(ops)
		asWanted := n == want.n && input.calls == want.calls && d.text == want.text
		if err != nil || !asWanted {
			t.Errorf("Read = %d, %v after %d chunks, ending with %s; want %+v", n, err, input.calls, d.text, want)
		}
	}
	if _, err := d.Read(ops); err != io.EOF {
		t.Errorf("got error %v, want io.EOF", err)
	}
}

func TestBlankLinesAreSkipped(t *testing.T) {
	for log, want := range map[string]int{
		"": 0, "\n": 0, " ": 0, "\r\n\r\n": 0,
		"\n\r\n  \t\n[1,2]\n\n\n\"x\"   \t\r\n   5": 3,
	} {
		if ops, err := decodeAll(strings.NewReader(log), Lines); err != nil || len(ops) != want {
			t.Errorf("%q: got %d operations and error %v, want %d", log, len(ops), err, want)
		}
	}
}

func TestEntriesCrossBufferBoundary(t *testing.T) {
	for _, format := range formats {
		for shift := range 50 {
			value := strings.Repeat("v", bufferSize-20-shift)
			log := join(format, `["write",0,"l","k","`+value+`",1]`, `["acquire",12345,"c","l",60,"shared"]`)
			ops, err := decodeAll(strings.NewReader(log), format)
			intact := len(ops) == 2 && ops[0].Value == value && ops[1].TTL == 60
			if err != nil || !intact {
				t.Fatalf("%s, shift %d: got %d operations and error %v", format, shift, len(ops), err)
			}
		}
	}
}

func TestSplitFindsTheEndOfAString(t *testing.T) {
	want := []string{`"C:\\"`, `"\",]"`, `["\\\"","\\\\"]`, `1`}
	if got := firstElements("[" + strings.Join(want, " , ") + "]"); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
