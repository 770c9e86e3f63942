package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// pages maps each page to the example that its code comes from.
var pages = map[string]string{
	"../../guides/graphs.md":   ".",
	"../../guides/replicas.md": "../replicas",
	"../../reference/graph.md": ".",
	"../../reference/runs.md":  ".",
}

var goBlock = regexp.MustCompile("(?s)```go\n(.*?)```")

func readFile(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

func TestPagesQuoteTheExamples(t *testing.T) {
	for page, dir := range pages {
		var source strings.Builder
		files, _ := filepath.Glob(dir + "/*.go") // the pattern is valid
		for _, file := range files {
			source.WriteString(oneLine(readFile(t, file)))
		}
		for _, block := range goBlock.FindAllStringSubmatch(readFile(t, page), -1) {
			if !strings.Contains(source.String(), oneLine(block[1])) {
				t.Errorf("%s has code that the example lacks:\n%s", page, block[1])
			}
		}
	}
}

// A name is introduced by the code or the text before its block. Packages need no introduction.
func TestPagesIntroduceTheNamesInTheirCode(t *testing.T) {
	const packages = "actor actors client context graph log os signal slices sql sqlfence syscall time"
	for page := range pages {
		text := readFile(t, page)
		known := map[string]bool{}
		for name := range strings.FieldsSeq(packages) {
			known[name] = true
		}
		for _, at := range goBlock.FindAllStringSubmatchIndex(text, -1) {
			code := text[at[2]:at[3]]
			if !strings.HasPrefix(code, "func ") {
				code = "func _() {\n" + code + "}"
			}
			files := token.NewFileSet()
			file, err := parser.ParseFile(files, page, "package p\n"+code, 0)
			if err != nil {
				t.Fatal(err)
			}
			config := types.Config{Error: func(err error) {
				_, name, isUndefined := strings.Cut(err.Error(), "undefined: ")
				isInText := regexp.MustCompile("`" + regexp.QuoteMeta(name) + "[`(]").MatchString(text[:at[0]])
				if isUndefined && !known[name] && !isInText {
					t.Errorf("%s uses %s without introducing it", page, name)
				}
			}}
			info := types.Info{Defs: map[*ast.Ident]types.Object{}}
			_, _ = config.Check("p", files, []*ast.File{file}, &info) // config.Error gets the errors
			for name := range info.Defs {
				known[name.Name] = true
			}
		}
	}
}

func TestGuideHasTheAdviceThatKeepsAServiceRunning(t *testing.T) {
	guide := oneLine(readFile(t, "../../guides/graphs.md"))
	for _, advice := range []string{
		"if ctx.Err() != nil", "`sqlfence.Ledger`", "`SetConnMaxLifetime`",
		"about 17 minutes", "Give every task a `Timeout`", "`OpenDBFromPool`",
	} {
		if !strings.Contains(guide, advice) {
			t.Errorf("the guide does not say %q", advice)
		}
	}
}
