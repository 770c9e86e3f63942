// Package filetest provides faulty files for the tests of the journal's packages.
package filetest

import (
	"os"
	"testing"
)

// Unsyncable returns a file that accepts writes but fails to sync, so that a test can see when it
// is synced. It skips the test if the system has no such file.
func Unsyncable(t testing.TB) *os.File {
	t.Helper()
	file, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = file.Close() })
	if file.Sync() == nil {
		t.Skip("this system can sync " + os.DevNull)
	}
	return file
}
