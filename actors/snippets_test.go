package actors_test

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// snippets returns the texts that readers copy from, by file name: documents, deployment files,
// example programs, example functions, and the comments of all other Go files. The command's help
// is among the documents.
func snippets(t *testing.T) map[string]string {
	texts := make(map[string]string)
	deployed := []string{"docs/deploy/Containerfile", "docs/deploy/crontab", "docs/deploy/lkactor.service"}
	for _, name := range slices.Concat(filesIn(t, ".", ".md"), filesIn(t, "docs", ".yaml"), deployed) {
		texts[name] = read(t, name)
	}
	comment := regexp.MustCompile(`(?m)^\s*//.*`)
	example := regexp.MustCompile(`(?m)^func Example`)
	for _, name := range filesIn(t, ".", ".go") {
		text := read(t, name)
		isTest := strings.HasSuffix(name, "_test.go")
		isProgram := !isTest && strings.HasPrefix(name, "docs/")
		switch {
		case isProgram || example.MatchString(text):
			texts[name] = text
		case !isTest:
			texts[name] = strings.Join(comment.FindAllString(text, -1), "\n")
		}
	}
	return texts
}

// throughBrackets returns text up to the end of its first pair of parentheses or braces.
func throughBrackets(text string) string {
	depth := 0
	for i, r := range text {
		switch r {
		case '(', '{':
			depth++
		case ')', '}':
			depth--
			if depth == 0 {
				return text[:i+1]
			}
		}
	}
	return text
}

// An engine with neither a journal nor a floor issues the same tokens as its predecessor.
func TestSnippetsNeverRepeatTokens(t *testing.T) {
	engine := regexp.MustCompile(`\bactors\.(Start\(|Config\{)`)
	safeEngine := regexp.MustCompile(`Journal: +journal\b|TokenFloor: +actors\.AutoTokenFloor`)
	server := regexp.MustCompile("\\bserve\\b(?:\\\\\n|[^`\n])*--memory(?:\\\\\n|[^`\n])*")
	safeServer := regexp.MustCompile(`--token-floor\W+auto`)
	checked := make(map[string]bool)
	for name, text := range snippets(t) {
		for _, match := range engine.FindAllStringIndex(text, -1) {
			checked[path.Base(name)] = true
			if code := throughBrackets(text[match[0]:]); !safeEngine.MatchString(code) {
				t.Errorf("%s: %s needs AutoTokenFloor or a journal", name, code)
			}
		}
		for _, command := range server.FindAllString(text, -1) {
			checked[path.Base(name)] = true
			if !safeServer.MatchString(command) {
				t.Errorf("%s: %q needs --token-floor auto", name, command)
			}
		}
	}
	for _, name := range []string{"README.md", "commands.md", "doc.go", "example_test.go", "main.go"} {
		if !checked[name] {
			t.Errorf("found no snippet in any %s", name)
		}
	}
}
