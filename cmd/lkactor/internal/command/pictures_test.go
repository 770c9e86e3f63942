package command

import (
	"os"
	"path/filepath"
	"testing"
)

// pictures are those of the documents: by name the log and the title.
var pictures = map[string][2]string{
	"late-write.svg": {"docs/examples/late-write.json", "Two jobs, one export"},
	"inc-5127.svg":   {"docs/examples/inc-5127.json", "INC-5127"},
	"ring.svg":       {"docs/examples/incidents/ring.ndjson", "A deadlock"},
}

// The pictures of the documents are what lkactor timeline draws, and there are no others. After a change that is meant,
// go test -update-docs draws them anew.
func TestThePicturesAreTrue(t *testing.T) {
	t.Chdir("../../../..")
	for name, of := range pictures {
		file, out := filepath.Join("docs/pictures", name), filepath.Join(t.TempDir(), name)
		if *updateDocs {
			out = file
		}
		if code, _, stderr := invoke(t, []string{"timeline", of[0], "--title", of[1], "-o", out}, nil); code != 0 {
			t.Fatalf("%s: exit code %d: %s", name, code, stderr)
		}
		was, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if now, err := os.ReadFile(out); err != nil || string(was) != string(now) {
			t.Errorf("%s is not what its command draws: %v", file, err)
		}
	}
	charts, _ := filepath.Glob("docs/pictures/bench-*.svg") // checked in bench/internal/report
	want := len(pictures) + len(charts) + 1                 // and console.png
	if there, err := os.ReadDir("docs/pictures"); err != nil || len(there) != want {
		t.Errorf("%d files in docs/pictures, want %d: %v", len(there), want, err)
	}
}
