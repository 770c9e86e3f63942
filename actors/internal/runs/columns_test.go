package runs

import "testing"

// Earlier releases have stored rows with these JSON keys. If a key were renamed, decoding such a
// row would silently drop its value.
func TestStoredKeysAreStable(t *testing.T) {
	const at = `"2027-01-02T03:04:05Z"`
	const stored = `{"run":"r","tasks":{"a":"t"},"holdsUp":true,"offer":"o","accepted":"p",` +
		`"before":{"state":"done","home":1,"begunAt":` + at + `,"endedAt":` + at + `},` +
		`"progress":{"failures":1,"crashes":2,"lastReason":"l","wantedAt":` + at + `,` +
		`"report":{"heardAt":` + at + `,"working":{"a":{"since":` + at + `,"attempt":3}},` +
		`"repeated":["b"],"failed":{"c":{"reason":"f","count":4}},"worked":5}}}`
	var reasons Reasons
	if err := Decode([]byte(stored), &reasons); err != nil || string(Encode(reasons)) != stored {
		t.Errorf("got %s and %v", Encode(reasons), err)
	}
}
