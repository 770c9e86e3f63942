package history

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

const (
	headerLine = `{"lkactor":5,"cluster":"c"}` + "\n"
	eventLine  = `{"command":"7","type":"EVENT_TYPE_SESSION_OPENED","time":"2026-03-01T03:00:01Z","session":{"id":"a"}}`
)

// eventLines returns the numbers of the lines that readLines visits.
func eventLines(file string) (numbers []int, err error) {
	err = readLines(strings.NewReader(file), "c", func(l *line) error {
		numbers = append(numbers, l.number)
		return nil
	})
	return numbers, err
}

func TestFileSavedByAnEditorIsReadable(t *testing.T) {
	wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(headerLine + eventLine + "\r\n")
	if err != nil {
		t.Fatal(err)
	}
	for file, want := range map[string]int{
		headerLine + eventLine:                        2,
		headerLine + eventLine + "\r\n\r\n ":          2,
		"\n" + headerLine + "\n" + eventLine + "\n\n": 4,
		"\ufeff" + headerLine + eventLine + "\n":      2,
		wide:                                          2,
	} {
		if got, err := eventLines(file); err != nil || !slices.Equal(got, []int{want}) {
			t.Errorf("%q: got the lines %v and the error %v, want line %d", file, got, err, want)
		}
	}
}

func TestPartOfALineIsNoEvent(t *testing.T) {
	for n := 1; n < len(eventLine); n++ {
		if got, err := eventLines(headerLine + eventLine[:n]); len(got) > 0 || !errors.Is(err, errIncomplete) {
			t.Errorf("%q: got the lines %v and the error %v, want %q", eventLine[:n], got, err, errIncomplete)
		}
	}
}
