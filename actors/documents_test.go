//go:build !race

package actors_test

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	codeBlock    = regexp.MustCompile("(?s)```.*?```")
	heading      = regexp.MustCompile(`(?m)^#+ (.*)`)
	relativeLink = regexp.MustCompile(`\]\(([\w./-]*)(?:#([^\s)]+))?[\s)]`)
)

// prose returns a Markdown document without its code blocks.
func prose(t *testing.T, document string) string {
	return codeBlock.ReplaceAllString(read(t, document), "")
}

// anchors returns the fragments that link to the headings of a Markdown document.
func anchors(t *testing.T, document string) []string {
	punctuation := regexp.MustCompile(`[^\pL\pN _-]`)
	var names []string
	for _, match := range heading.FindAllStringSubmatch(prose(t, document), -1) {
		name := punctuation.ReplaceAllString(strings.ToLower(match[1]), "")
		names = append(names, strings.ReplaceAll(name, " ", "-"))
	}
	return names
}

func documents(t *testing.T) []string {
	return slices.Concat(
		[]string{"README.md", "actors/client/python/README.md"},
		filesIn(t, "docs", ".md"),
		filesIn(t, ".github", ".md"),
	)
}

func TestDocumentLinksResolve(t *testing.T) {
	for _, document := range documents(t) {
		for _, link := range relativeLink.FindAllStringSubmatch(prose(t, document), -1) {
			file := document
			if link[1] != "" {
				file = path.Join(path.Dir(document), link[1])
			}
			if _, err := fs.Stat(repository, file); err != nil {
				t.Errorf("%s: %v", document, err)
				continue
			}
			anchor := link[2]
			if anchor != "" && !slices.Contains(anchors(t, file), anchor) {
				t.Errorf("%s: %s has no heading #%s", document, file, anchor)
			}
		}
	}
}

func TestAlertsLinkToRunbook(t *testing.T) {
	const runbook = "docs/guides/monitoring.md"
	sections := anchors(t, runbook)
	alerts := strings.Split(read(t, "docs/deploy/alerts.yml"), "- alert: ")[1:]
	if len(alerts) == 0 {
		t.Fatal("found no alerts")
	}
	for _, alert := range alerts {
		name, _, _ := strings.Cut(alert, "\n")
		section := strings.ToLower(name)
		if !slices.Contains(sections, section) || !strings.Contains(alert, runbook+"#"+section+"\n") {
			t.Errorf("%s needs a section in %s, and a runbook_url that links to it", name, runbook)
		}
	}
}

// Comments, messages and alerts name documents and examples by their path from the root of the
// repository.
func TestSourcesNameExistingDocuments(t *testing.T) {
	mention := regexp.MustCompile(`((?:\bdocs|\.github)/[\w/-]+\.\w+|\b[A-Z]+\.md)(?:#([\w-]+))?`)
	names := slices.Concat(filesIn(t, ".github", ".yml"), []string{
		".ci/run", "docs/deploy/Containerfile", "docs/deploy/Containerfile.job", "docs/deploy/crontab",
	})
	for _, extension := range []string{".go", ".proto", ".py", ".js", ".sql", ".yml", ".yaml", ".conf", ".service"} {
		names = append(names, filesIn(t, ".", extension)...)
	}
	for _, name := range names {
		if name == "bench/internal/report/report_test.go" {
			continue // it makes up the name of a picture
		}
		for _, match := range mention.FindAllStringSubmatch(read(t, name), -1) {
			document, anchor := match[1], match[2]
			if _, err := fs.Stat(repository, document); err != nil {
				t.Errorf("%s: %v", name, err)
			} else if anchor != "" && !slices.Contains(anchors(t, document), anchor) {
				t.Errorf("%s: %s has no heading #%s", name, document, anchor)
			}
		}
	}
}

func TestReadmeShowsAnActor(t *testing.T) {
	text := read(t, "README.md")
	if !strings.Contains(text, "ctx.Spawn(job.Props(") {
		t.Error("the README shows no actor that spawns jobs")
	}
	for _, call := range []string{"engine.Client()", "engine.Stop("} {
		if !strings.Contains(text, call) {
			t.Errorf("the README does not show %s", call)
		}
	}
	const example = "docs/examples/first/main.go"
	withoutTabs := strings.NewReplacer("\t", "").Replace
	for _, block := range strings.Split(text, "```go\n")[1:] {
		if code, _, _ := strings.Cut(block, "```"); !strings.Contains(withoutTabs(read(t, example)), withoutTabs(code)) {
			t.Errorf("%s lacks this code of the README:\n%s", example, code)
		}
	}
}

func TestReadmeLinksToEveryPage(t *testing.T) {
	text := read(t, "README.md")
	for _, document := range slices.Concat(filesIn(t, "docs", ".md"), filesIn(t, ".github", ".md")) {
		if !strings.Contains(text, "]("+document+")") {
			t.Errorf("the README does not link to %s", document)
		}
	}
}

// These variables are unset in a job with several locks, and a recipe must then fail.
func TestRecipesRequireTheVariablesOfTheirLease(t *testing.T) {
	expansion := regexp.MustCompile(`\$\{?LKACTOR_(TOKEN|SCOPE|SLOT)\b(:\?)?`)
	for _, file := range slices.Concat([]string{"README.md"}, filesIn(t, "docs", ".md"), filesIn(t, "docs", ".yaml")) {
		for _, match := range expansion.FindAllStringSubmatch(read(t, file), -1) {
			if match[2] == "" {
				t.Errorf("%s: write %s as ${LKACTOR_%s:?}", file, match[0], match[1])
			}
		}
	}
}

// pageTargets has the intended length of each page, in words. There is no limit on the total, which
// would make each writer squeeze whichever page is open. See .github/CONTRIBUTING.md#write-the-manual.
var pageTargets = map[string]int{
	"README.md":                       850,
	"actors/client/python/README.md":  200,
	".github/CONTRIBUTING.md":         1300,
	".github/SECURITY.md":             750,
	"docs/CHANGELOG.md":               300, // without its upgrade steps
	"docs/start/concepts.md":          1400,
	"docs/start/tutorial.md":          800,
	"docs/guides/backup.md":           1300,
	"docs/guides/benchmarks.md":       700,
	"docs/guides/cluster.md":          1400,
	"docs/guides/embedded-cluster.md": 600,
	"docs/guides/embedding.md":        600,
	"docs/guides/fencing.md":          1500,
	"docs/guides/go.md":               1000,
	"docs/guides/graphs.md":           1900,
	"docs/guides/history.md":          1050,
	"docs/guides/job-actors.md":       1000,
	"docs/guides/kubernetes.md":       1200,
	"docs/guides/monitoring.md":       1600,
	"docs/guides/publishing.md":       850,
	"docs/guides/python.md":           1400,
	"docs/guides/replay.md":           950,
	"docs/guides/replicas.md":         500,
	"docs/guides/shell.md":            1200,
	"docs/guides/skipping.md":         800,
	"docs/guides/troubleshooting.md":  1200,
	"docs/guides/users.md":            600,
	"docs/guides/waiting.md":          1200,
	"docs/reference/graph.md":         1100,
	"docs/reference/ledger.md":        550,
	"docs/reference/limits.md":        800,
	"docs/reference/outcomes.md":      850,
	"docs/reference/protocol.md":      3100,
	"docs/reference/python.md":        1000,
	"docs/reference/rules.md":         6000,
	"docs/reference/run.md":           1000,
	"docs/reference/runs.md":          900,
	"docs/internals/architecture.md":  1650,
	"docs/internals/performance.md":   2000,
}

func TestPagesStayNearTheirTargets(t *testing.T) {
	for _, page := range documents(t) {
		text, _, _ := strings.Cut(read(t, page), "\n## Upgrading\n")
		words, limit := len(strings.Fields(text)), pageTargets[page]*11/10
		if limit == 0 {
			t.Errorf("%s needs a target in pageTargets", page)
		} else if words >= limit {
			t.Errorf("%s has %d words, but must stay below %d; move a whole fact elsewhere", page, words, limit)
		}
	}
}
