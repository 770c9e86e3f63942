//go:build linux && integration

package e2e

import (
	"debug/buildinfo"
	"path/filepath"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/testutil/envtest"
)

// This test compiles code, so it does not run in parallel with those that depend on timing.
func TestReleaseArchiveHasTheLicenses(t *testing.T) {
	root, err := filepath.Abs(repositoryRoot)
	check(t, err)
	sh := newShell(t)
	sh.env = append(envtest.WithProxy(), "REPO="+root)
	sh.run(`cp -R "$REPO"/* "$REPO/.ci" .; rm -f LICENSE*; mkdir empty`, 0, "")
	// Building the real program for all platforms would take minutes.
	sh.write("empty/main.go", "package main\nfunc main() {}")
	shorten := strings.NewReplacer("./cmd/lkactor", "./empty", ", darwin, windows]", "]", ", arm64]", "]")
	sh.write(".goreleaser.yaml", shorten.Replace(readDocument(t, ".goreleaser.yaml")))
	const release = "goreleaser release --snapshot --clean; tar -tzf .dist/*.tar.gz"

	want := []string{"docs/deploy/fence.sql", "licenses/go/LICENSE", "licenses/d3/LICENSE"}
	program, err := buildinfo.ReadFile(build(t))
	check(t, err)
	for _, module := range program.Deps {
		want = append(want, "licenses/"+module.Path+"/")
	}
	listing := sh.run(release, 0, "(?s).*")
	for _, name := range want {
		if !strings.Contains(listing, "\n"+name) {
			t.Errorf("the archive lacks %s", name)
		}
	}

	sh.write("LICENSE", "terms")
	sh.run(release, 0, "(?m)^LICENSE$")
}
