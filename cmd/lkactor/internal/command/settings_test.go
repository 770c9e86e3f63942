package command

import (
	"context"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

func TestSettingWithCarriageReturnIsRejected(t *testing.T) {
	for _, test := range []struct{ name, args string }{
		{"LKACTOR_DATA", "serve --listen 127.0.0.1:0"},
		{"LKACTOR_AUTH_FILE", "key create ops --role admin"},
		{"--data", "serve --listen 127.0.0.1:0 --data data\r"},
		{"--data", "serve --listen 127.0.0.1:0 --data=data\r"},
		{"--history", "serve --listen 127.0.0.1:0 --history\r"},
		{"--election-timeout", "serve --listen 127.0.0.1:0 --election-timeout 1s\r"},
		{"--lock", "run --lock a\r -- true"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			if strings.HasPrefix(test.name, "LKACTOR_") {
				t.Setenv(test.name, "data\r")
			}
			ctx, cancel := context.WithCancel(t.Context())
			cancel() // stops a command that starts by mistake
			var stderr strings.Builder
			code := Run(ctx, strings.Split(test.args, " "), nil, io.Discard, &stderr)
			if code != cli.ExitUsage || !strings.Contains(stderr.String(), test.name+" ends in a carriage return") {
				t.Errorf("got exit code %d and %q", code, &stderr)
			}
			if files, _ := os.ReadDir("."); len(files) > 0 {
				t.Errorf("the command created %v", files)
			}
		})
	}
}
