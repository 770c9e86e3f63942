package oplog

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/sequencer/plain"
)

func TestNestingLimit(t *testing.T) {
	nested := func(depth int) string { return strings.Repeat("[", depth) + strings.Repeat("]", depth) }
	for format, deepest := range map[Format]int{Array: maxDepth - 1, Lines: maxDepth} {
		decode := func(entry string) ([]plain.Operation, error) {
			log := join(format, entry)
			return decodeAll(strings.NewReader(log), format)
		}
		ops, err := decode(nested(deepest))
		if err != nil || len(ops) != 1 || ops[0].Code != plain.InvalidArguments {
			t.Errorf("%s: got %v and error %v, want one invalid operation", format, ops, err)
		}
		const want = "log:1:10001: expected at most 10000 levels of nesting, found one level more"
		for _, depth := range []int{deepest + 1, 1_000_000} {
			_, err = decode(nested(depth))
			if err == nil || err.Error() != want {
				t.Errorf("%s, depth %d: got error %v, want %s", format, depth, err, want)
			}
		}
		_, err = decode(strings.Repeat(`{"a":[`, 1_000_000))
		if err == nil || !strings.Contains(err.Error(), "levels of nesting") {
			t.Errorf("%s, unclosed objects: got error %v, want one about nesting", format, err)
		}
		_, err = decode(strings.Repeat("[", deepest) + "x")
		if err == nil || !strings.Contains(err.Error(), "found 'x'") {
			t.Errorf("%s, a typo at the deepest level: got error %v, want one about the typo", format, err)
		}
	}
}

func TestSizeLimit(t *testing.T) {
	const limit = 3 * bufferSize
	longest := strings.Repeat("x", limit-len(`["status",0,""]`))
	for _, format := range formats {
		log := join(format, "[]", `["status",0,"`+longest+`"]`, `["status",0,"x`+longest+`"]`, "[]")
		d := NewDecoder(strings.NewReader(log), "log", format)
		d.src.limit = limit
		ops, err := readAll(d)
		if len(ops) != 2 || ops[1].Client != longest {
			t.Errorf("%s: got %d operations, want 2, including the longest", format, len(ops))
		}
		want := fmt.Sprintf("log:3:1: expected an operation of at most %d bytes, found a longer one", limit)
		if err == nil || err.Error() != want {
			t.Errorf("%s: got error %v, want %s", format, err, want)
		}
	}
}

func TestDefaultSizeLimit(t *testing.T) {
	text := strings.Repeat("1", 16<<20+1)
	_, err := decodeAll(strings.NewReader(text), Lines)
	if err == nil || !strings.Contains(err.Error(), "at most 16777216 bytes") {
		t.Errorf("got error %v, want one about the limit of 16 MiB", err)
	}
}

// An endlessReader repeats one byte forever.
type endlessReader struct {
	filler byte
	total  int
}

func (r *endlessReader) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = r.filler
	}
	r.total += len(p)
	return len(p), nil
}

func TestEndlessInputIsRejected(t *testing.T) {
	for _, format := range formats {
		for _, prefix := range []string{"", "[", "[]", "[1", "[1,", `["`, `[["`, `[["acquire`} {
			for _, filler := range []byte("1 x\n") {
				if format == Lines && filler == '\n' {
					continue // any number of blank lines is valid
				}
				t.Run(fmt.Sprintf("%s/%q then %q", format, prefix, filler), func(t *testing.T) {
					endless := &endlessReader{filler: filler}
					input := io.MultiReader(strings.NewReader(prefix), endless)
					d := NewDecoder(input, "log", format)
					d.src.limit = bufferSize
					_, err := readAll(d)
					if _, ok := err.(*SyntaxError); !ok {
						t.Errorf("got error %v, want a syntax error", err)
					}
					if limit := d.src.limit + 4*bufferSize; endless.total > limit {
						t.Errorf("read %d bytes, want at most %d", endless.total, limit)
					}
				})
			}
		}
	}
}

func TestReadLimitsBatchSize(t *testing.T) {
	op := `["status",0,"` + strings.Repeat("x", maxBatchSize) + `"]`
	input := join(Array, op, op, op)
	d := NewDecoder(strings.NewReader(input), "log", Array)
	if n, err := d.Read(make([]plain.Operation, 3)); n != 1 || err != nil {
		t.Errorf("Read = %d, %v; want 1, nil", n, err)
	}
}
