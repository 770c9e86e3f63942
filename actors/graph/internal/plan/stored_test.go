package plan

import "testing"

// Rows of earlier releases have these keys. A renamed key would be dropped silently.
func TestStoredKeysAreStable(t *testing.T) {
	const stored = `[{"name":"a","kind":"commit","recordAs":"old"},` +
		`{"name":"g/x","kind":"removed","after":["g/old"],"was":"commit","waived":true}]`
	p, err := Decode("g", "1", []byte(stored))
	if err != nil {
		t.Fatal(err)
	}
	want(t, "the column", string(p.Encode(p.removed)), stored)
}
