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
		{"the command's name", "version\r"},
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

func TestIntegerFlagsAreDecimal(t *testing.T) {
	for _, test := range []struct{ command, flag string }{
		{"watch", "after"},
		{"revoke", "token"},
		{"publish", "keep"},
		{"run", "max-queue"},
		{"run", "conflict-exit-code"},
		{"serve", "token-floor"},
	} {
		cmd, _, err := newRoot().Find([]string{test.command})
		if err != nil {
			t.Fatal(err)
		}
		value := cmd.Flags().Lookup(test.flag).Value
		if err := value.Set("010"); err != nil || value.String() != "10" {
			t.Errorf("--%s 010: got %v and %v, want 10", test.flag, value, err)
		}
		for _, text := range []string{"0x10", "1.5", "", "18446744073709551616"} {
			if value.Set(text) == nil {
				t.Errorf("--%s accepted %q", test.flag, text)
			}
		}
	}
}
