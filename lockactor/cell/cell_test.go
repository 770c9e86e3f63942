package cell

import (
	"maps"
	"testing"
	"unsafe"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

func checkContents(t *testing.T, c *Cell, accepted lease.Token, values map[string]string) {
	t.Helper()
	if c.Accepted() != accepted || !maps.Equal(c.Values(), values) {
		t.Errorf("got token %d and %q, want %d and %q", c.Accepted(), c.Values(), accepted, values)
	}
	bytes := 0
	for key, value := range values {
		bytes += len(key) + len(value)
	}
	if c.Len() != len(values) || c.Bytes() != bytes {
		t.Errorf("got %d values of %d bytes, want %d of %d", c.Len(), c.Bytes(), len(values), bytes)
	}
}

func TestF1_WriteRejectsLowerTokens(t *testing.T) {
	var c Cell
	for _, step := range []struct {
		key, value string
		token      lease.Token
		want       bool
	}{
		{"a", "first", 7, true},
		{"b", "equal token, new key", 7, true},
		{"a", "equal token, same key", 7, true},
		{"a", "lower token", 6, false},
		{"c", "lower token, new key", 6, false},
		{"a", "higher token", 9, true},
		{"b", "superseded token", 7, false},
	} {
		got := c.Write(step.key, step.value, step.token)
		if got != step.want {
			t.Errorf("%s: Write = %v, want %v", step.value, got, step.want)
		}
	}
	want := map[string]string{"a": "higher token", "b": "equal token, new key"}
	checkContents(t, &c, 9, want)
}

func TestN12_DeleteIsFenced(t *testing.T) {
	c := New(5, map[string]string{"a": "x", "b": "y"})
	if c.Delete("a", 4) {
		t.Error("Delete accepted a lower token")
	}
	if !c.Delete("b", 6) {
		t.Error("Delete rejected a higher token")
	}
	want := map[string]string{"a": "x"}
	checkContents(t, &c, 6, want)
}

func TestF2_EmptyValueIsNotMissing(t *testing.T) {
	var c Cell
	if value, ok := c.Read("a"); ok {
		t.Errorf("Read found %q in an empty cell", value)
	}
	c.Write("a", "", 1)
	if value, ok := c.Read("a"); !ok || value != "" {
		t.Errorf(`Read = %q, %v; want "", true`, value, ok)
	}
}

func TestWriteCopiesItsArguments(t *testing.T) {
	var c Cell
	for _, want := range []string{"u", "v"} { // a new key, then an existing one
		key := []byte("k")
		value := []byte(want)
		c.Write(unsafe.String(&key[0], 1), unsafe.String(&value[0], 1), 1)
		key[0] = 'Z'
		value[0] = 'Z'
		if got, ok := c.Read("k"); !ok || got != want {
			t.Errorf("Read = %q, %v; want %q, true", got, ok, want)
		}
	}
}
