package command

import (
	"os"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"
)

func TestEveryCommandFollowsTheConventions(t *testing.T) {
	reportsNothing := []string{"run", "serve", "mcp", "demo"}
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
		if !cmd.HasSubCommands() && !slices.Contains(reportsNothing, cmd.Name()) && cmd.Flag("json") == nil {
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

func TestExitCodesAreDocumented(t *testing.T) {
	document, err := os.ReadFile("../../../../docs/CLI.md")
	if err != nil {
		t.Fatal(err)
	}
	_, help, _ := invoke(t, []string{"help", "exit-codes"}, nil)
	if !strings.Contains(help, "\n79 ") || !strings.Contains(string(document), strings.TrimSpace(help)) {
		t.Errorf("docs/CLI.md does not contain the table:\n%s", help)
	}
}
