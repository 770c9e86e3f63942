package progress

import (
	"os"
	"strings"
	"testing"
	"time"
)

func TestLineIsDueOnlyOnATerminal(t *testing.T) {
	line := New(new(strings.Builder))
	line.next = time.Time{}
	if line.IsDue() {
		t.Error("the line is due without a terminal")
	}
	line.isTerminal = true
	if !line.IsDue() {
		t.Error("the line is not due on a terminal")
	}
	line.next = time.Now().Add(time.Hour)
	if line.IsDue() {
		t.Error("the line is due before its time")
	}
}

func TestOutputToAPipeHidesTheLine(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()

	var stderr strings.Builder
	line := New(&stderr)
	line.ShowLog(1234, 0.5)
	if _, err := line.Yield(w).Write([]byte("event\n")); err != nil {
		t.Fatal(err)
	}
	if got, want := stderr.String(), "\r\x1b[Kreading the log, at operation 1,234 (50%)\r\x1b[K"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
