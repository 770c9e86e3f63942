package plan

import "testing"

// Earlier releases have stored rows with these JSON keys. If a key were renamed, decoding such a
// row would silently drop its value.
func TestStoredKeysAreStable(t *testing.T) {
	const stored = `[{"name":"a","kind":"commit","recordAs":"old"},` +
		`{"name":"g/x","kind":"removed","after":["g/old"],"was":"commit","waived":true}]`
	p, err := Decode("g", "1", []byte(stored))
	if err != nil {
		t.Fatal(err)
	}
	want(t, "the column", string(p.Encode(p.removed)), stored)
}
