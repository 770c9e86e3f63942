package serve

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/leasekeeper/lkactor/actors/testutil/texttest"
)

func TestWatchedFilesAreDecoded(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	first := func(contents [][]byte) (*[]byte, error) { return &contents[0], nil }
	for form, data := range texttest.WindowsForms("text") {
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		current, err := watchFiles(new(reloader), "--file", first, path)
		if err != nil {
			t.Fatal(err)
		}
		if got := string(*current()); got != "text" {
			t.Errorf("%s: got %q", form, got)
		}
	}
}
