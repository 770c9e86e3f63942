//go:build unix

package guard

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestCommandLookup(t *testing.T) {
	t.Chdir(t.TempDir())
	// Starting a file has the result that its directory names.
	results := map[string]error{"ok": nil, "denied": syscall.EACCES, "script": syscall.ENOEXEC, "busy": syscall.ETXTBSY}
	for dir := range results {
		if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(dir+"/job", nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile("job", nil, 0o600); err != nil {
		t.Fatal(err)
	}

	for _, test := range []struct{ path, command, want string }{
		{"missing:job:denied:ok:script", "job", "ok/job: job arg"},
		{"missing::ok", "job", "job: job arg"},
		{"script:ok", "job", "/bin/sh: /bin/sh script/job arg"},
		{"ok", "script/job", "/bin/sh: /bin/sh script/job arg"},
		{"unset", "sh", "/bin/sh: sh arg"},
		{"denied:missing", "job", "code 126, permission denied"},
		{"busy:ok", "job", "code 126, text file busy"},
		{"missing", "job", "code 127, command not found"},
		{"ok", "./missing", "code 127, no such file or directory"},
	} {
		t.Setenv("PATH", test.path)
		if test.path == "unset" {
			os.Unsetenv("PATH")
		}
		var got string
		_, err := execvp([]string{test.command, "arg"}, func(file string, args []string) (int, error) {
			got = file + ": " + strings.Join(args, " ")
			return 0, results[filepath.Dir(file)]
		})
		if err != nil {
			got = describe(startFailure(err))
		}
		if got != test.want {
			t.Errorf("%s in %s: got %q, want %q", test.command, test.path, got, test.want)
		}
	}
}
