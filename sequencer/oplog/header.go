package oplog

import "strings"

// isHeader reports whether an entry is the header of a history file (E3).
func isHeader(text string) bool {
	members, ok := openObject(text)
	if !ok {
		return false
	}
	for {
		name, ok := members.next()
		if !ok {
			return false
		}
		if key, _ := content(name); key == "lkactor" {
			return true
		}
		members.next() // the value
	}
}

// A flaw is an error in an entry, at a byte offset in its text.
type flaw struct {
	at          int
	want, found string
}

// mostShown is how many bytes of a value a message repeats.
const mostShown = 60

// shown gives a value for a message: as it stands, where that is short and can
// be shown on one line.
func shown(text string) string {
	if len(text) <= mostShown && strings.IndexFunc(text, func(r rune) bool { return r < ' ' || r > '~' }) < 0 {
		return text
	}
	switch text[0] {
	case '"':
		return "another string"
	case '[':
		return "a list"
	case '{':
		return "an object"
	}
	return "a longer number"
}

// look checks the first entry. It rejects a history file, whose lines would otherwise all be
// decoded as invalid operations.
func (d *Decoder) look(text []byte) error {
	d.looked = true
	if isHeader(string(text)) {
		return d.errorAt(d.counted, "an operation of a plain log", "the header of a history file")
	}
	return nil
}
