// Package texttest encodes files for lkactor's own tests as Windows programs save them. The package
// is plumbing, with no compatibility promise.
package texttest

import (
	"encoding/binary"
	"strings"
	"unicode/utf16"
)

// WindowsForms returns text with CRLF line endings in several encodings, by their names.
func WindowsForms(text string) map[string][]byte {
	text = strings.ReplaceAll(text, "\n", "\r\n")
	marked := "\ufeff" + text
	var little, big []byte
	for _, unit := range utf16.Encode([]rune(marked)) {
		little = binary.LittleEndian.AppendUint16(little, unit)
		big = binary.BigEndian.AppendUint16(big, unit)
	}
	return map[string][]byte{"UTF-8": []byte(text), "UTF-8 BOM": []byte(marked), "UTF-16LE": little, "UTF-16BE": big}
}
