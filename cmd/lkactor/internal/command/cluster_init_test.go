package command

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/actors/testutil/texttest"
)

func TestClusterFoldersSavedOnWindows(t *testing.T) {
	t.Chdir(t.TempDir())
	cluster := func(action, members string) {
		t.Helper()
		var stderr strings.Builder
		args := []string{"cluster", action, "c", "--members", members}
		if code := Run(t.Context(), args, nil, io.Discard, &stderr); code != 0 {
			t.Fatalf("exit code %d: %s", code, &stderr)
		}
	}
	const members = "a=localhost:7421,b=localhost:7422,c=localhost:7423"
	cluster("init", members)
	paths, _ := filepath.Glob("c/*/*")
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, texttest.WindowsForms(string(text))["UTF-16LE"], 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := durable.LoadTLS("c/a"); err != nil {
		t.Error(err)
	}

	cluster("update", members+",d=localhost:7424")
	env, err := os.ReadFile("c/a/lkactor.env")
	if err != nil || !strings.Contains(string(env), "LKACTOR_TLS_KEY=server.key\n") {
		t.Errorf("got %q and error %v, want the old settings with Unix line endings", env, err)
	}
}
