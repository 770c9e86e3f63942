package cli

import (
	"testing"

	"github.com/spf13/cobra"
)

func TestSuggestKeepsOnlyTheConnectionFlags(t *testing.T) {
	cmd := ClientCommand(new(cobra.Command), nil)
	NewReporter(cmd)
	err := cmd.ParseFlags([]string{
		"--json", "--server=a:1,b:1", "--connect-timeout=5s", "--ca=my ca", "--cert=c", "--key=k", "--api-key-file=\x1b",
	})
	if err != nil {
		t.Fatal(err)
	}
	const want = `lkactor revoke --server 'a:1,b:1' --connect-timeout 5s --ca 'my ca' --cert c --key k ` +
		`--api-key-file "${API_KEY_FILE:?}" --force --token 7 -- -lock`
	if got := RevokeCommand(cmd, "-lock", 7, true); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
