package randomlog_test

import (
	"bytes"
	"encoding/json"
	"slices"
	"testing"

	"github.com/leasekeeper/lkactor/actors/internal/model/randomlog"
)

func equal(a, b [][]byte) bool { return slices.EqualFunc(a, b, bytes.Equal) }

func TestLogIsDeterministic(t *testing.T) {
	t.Parallel()
	for _, p := range randomlog.Profiles {
		for seed := range uint64(2) {
			log := randomlog.Log(seed, p)
			if !equal(log, randomlog.Log(seed, p)) {
				t.Fatalf("%s, seed %d: two calls returned different logs", p.Name, seed)
			}
			if equal(log, randomlog.Log(seed+1, p)) {
				t.Errorf("%s: seeds %d and %d returned the same log", p.Name, seed, seed+1)
			}
		}
	}
}

func TestLogSizes(t *testing.T) {
	t.Parallel()
	short := 0
	long := 0
	for seed := range uint64(20) {
		n := len(randomlog.Log(seed, randomlog.Profiles[0]))
		switch {
		case n < 5 || n > 200:
			t.Errorf("seed %d: got %d operations, want 5 to 200", seed, n)
		case n <= 40:
			short++
		case n > 150:
			long++
		}
	}
	if short < 8 || long < 3 {
		t.Errorf("got %d short and %d long logs, want at least 8 and 3", short, long)
	}
}

// A syntax error would end the log early. Invalid UTF-8 is allowed, because it is not a syntax
// error (O10).
func TestLogIsValidJSON(t *testing.T) {
	t.Parallel()
	for _, p := range randomlog.Profiles {
		for seed := range uint64(4) {
			log := randomlog.Log(seed, p)
			for i, op := range log {
				if !json.Valid(op) {
					t.Errorf("%s, seed %d, operation %d: invalid JSON %q", p.Name, seed, i, op)
				}
			}
			if !json.Valid(randomlog.Text(log)) {
				t.Errorf("%s, seed %d: Text returned invalid JSON", p.Name, seed)
			}
		}
	}
}

func TestProfileNamesAreUnique(t *testing.T) {
	seen := map[string]bool{}
	for _, p := range randomlog.Profiles {
		if p.Name == "" || seen[p.Name] {
			t.Errorf("empty or duplicate name %q", p.Name)
		}
		seen[p.Name] = true
	}
}

func TestText(t *testing.T) {
	for _, c := range []struct {
		log  [][]byte
		want string
	}{
		{nil, "[]\n"},
		{[][]byte{[]byte("5")}, "[5]\n"},
		{[][]byte{[]byte("[1]"), []byte("[2]")}, "[[1],\n [2]]\n"},
	} {
		if got := string(randomlog.Text(c.log)); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
