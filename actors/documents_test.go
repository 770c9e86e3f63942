package actors_test

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// anchors returns the fragments that link to the headings of a Markdown document.
func anchors(text string) (names []string) {
	punctuation := regexp.MustCompile(`[^\pL\pN _-]`)
	for _, heading := range regexp.MustCompile(`(?m)^#+ (.*)`).FindAllStringSubmatch(text, -1) {
		names = append(names, strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(heading[1]), ""), " ", "-"))
	}
	return names
}

func TestDocumentLinksResolve(t *testing.T) {
	documents := []string{"README.md", "actors/client/python/README.md", "docs/deploy/README.md"}
	for _, pattern := range []string{"docs/*.md", ".github/*.md"} {
		names, _ := fs.Glob(repository, pattern)
		documents = append(documents, names...)
	}
	relativeLink := regexp.MustCompile(`\]\(([\w./-]*)(?:#([\w-]+))?\)`)
	for _, document := range documents {
		for _, link := range relativeLink.FindAllStringSubmatch(read(t, document), -1) {
			target, anchor := document, link[2]
			if link[1] != "" {
				target = path.Join(path.Dir(document), link[1])
			}
			info, err := fs.Stat(repository, target)
			if err != nil {
				t.Errorf("%s: %v", document, err)
				continue
			}
			if info.IsDir() {
				target += "/README.md"
			}
			if anchor != "" && !slices.Contains(anchors(read(t, target)), anchor) {
				t.Errorf("%s: %s has no heading #%s", document, target, anchor)
			}
		}
	}
}

func TestRunbookCoversEveryAlert(t *testing.T) {
	alerts := regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(read(t, "docs/deploy/alerts.yml"), -1)
	if len(alerts) == 0 {
		t.Fatal("found no alerts")
	}
	runbook := read(t, "docs/RUNBOOK.md")
	for _, alert := range alerts {
		if !strings.Contains(runbook, "\n## "+alert[1]+"\n") {
			t.Errorf("the runbook has no entry for %s", alert[1])
		}
	}
}

func TestDeploymentsUseTheTokenFloorAuto(t *testing.T) {
	flag := regexp.MustCompile(`(--token-floor|LKACTOR_TOKEN_FLOOR)\W+auto`)
	for _, name := range []string{"Containerfile", "cluster.yaml", "lkactor.service", "restore.yaml"} {
		if !flag.MatchString(read(t, "docs/deploy/"+name)) {
			t.Errorf("%s does not set --token-floor auto", name)
		}
	}
}
