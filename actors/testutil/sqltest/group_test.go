//go:build unix

package sqltest

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// A readyDriver is a database driver, and a connection, for a server that is always ready.
type readyDriver struct{ driver.Conn }

func (d readyDriver) Open(string) (driver.Conn, error) { return d, nil }
func (readyDriver) Ping(context.Context) error         { return nil }
func (readyDriver) Close() error                       { return nil }

func init() { sql.Register("ready", readyDriver{}) }

// The caller's death closes the leader's standard input, as this test does.
func TestServersChildrenDieWithCaller(t *testing.T) {
	dir := t.TempDir()
	fifo := filepath.Join(dir, "fifo")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	s, err := program{
		driver:     "ready",
		dsn:        func(string) string { return "" },
		allowsRoot: true,
		serveArgs:  func(string, string) []string { return []string{"sh", "-c", "sleep 3600 >fifo & wait"} },
	}.serve(dir)
	if err != nil {
		t.Fatal(err)
	}
	child, err := os.Open(fifo) // waits until the child is running
	if err != nil {
		t.Fatal(err)
	}
	defer child.Close()

	s.group.stdin.Close()
	if _, err := io.ReadAll(child); err != nil { // waits until the child has exited
		t.Error(err)
	}
	if err := s.Stop(); err != nil {
		t.Error(err)
	}
}
