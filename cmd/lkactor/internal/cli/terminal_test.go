//go:build linux

package cli

import (
	"bytes"
	"io"
	"os"
	"testing"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
)

func TestJSONIsEscapedOnlyOnTerminal(t *testing.T) {
	terminal, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer terminal.Close()
	if _, escapes := JSONOutput(terminal).(*escape.Writer); !escapes {
		t.Error("output to a terminal is not escaped")
	}
	if out := new(bytes.Buffer); JSONOutput(out) != io.Writer(out) {
		t.Error("output to a buffer is escaped")
	}
}
