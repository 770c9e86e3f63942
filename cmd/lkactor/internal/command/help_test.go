package command

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"
)

func TestEveryCommandFollowsTheConventions(t *testing.T) {
	reportsNothing := []string{"run", "select", "guard", "serve", "demo"}
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		path := cmd.CommandPath()
		_, help, _ := invoke(t, append(strings.Fields(path)[1:], "--help"), nil)
		for line := range strings.SplitSeq(help, "\n") {
			if utf8.RuneCountInString(line) > 80 {
				t.Errorf("%s: the help exceeds 80 columns:\n%s", path, line)
			}
		}
		if cmd.IsAdditionalHelpTopicCommand() {
			return
		}
		if !strings.Contains(cmd.Example, path) {
			t.Errorf("%s has no example", path)
		}
		reports := !cmd.HasSubCommands() && !slices.Contains(reportsNothing, cmd.Name())
		if reports && cmd.Flag("json") == nil {
			t.Errorf("%s has no --json flag", path)
		}
		for _, sub := range cmd.Commands() {
			if !sub.Hidden {
				visit(sub)
			}
		}
	}
	visit(newRoot())
}

func TestVersionFlagMatchesVersionCommand(t *testing.T) {
	_, want, _ := invoke(t, []string{"version"}, nil)
	code, got, stderr := invoke(t, []string{"--version"}, nil)
	if code != 0 || got != want {
		t.Errorf("exit code %d, stdout %q, stderr %q; want 0, %q", code, got, stderr, want)
	}
}

func TestSuggestionIsIndentedWithSpaces(t *testing.T) {
	_, _, stderr := invoke(t, []string{"pools"}, nil)
	if !strings.Contains(stderr, "Did you mean this?\n  pool\n") {
		t.Errorf("got %q, want a suggestion of pool", stderr)
	}
}
