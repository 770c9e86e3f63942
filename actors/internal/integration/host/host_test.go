//go:build integration

package host

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

const (
	protoActor = "github.com/asynkron/protoactor-go"
	lkactor    = "github.com/leasekeeper/lkactor"
)

func TestHostOfAllClusterProvidersStillBuilds(t *testing.T) {
	// In a workspace, the host would start with our versions instead of Proto.Actor's.
	t.Setenv("GOWORK", "off")
	t.Setenv("CGO_ENABLED", "0")
	clone, err := filepath.Abs("../../../..")
	if err != nil {
		t.Fatal(err)
	}
	for _, version := range supportedVersions(t, clone) {
		t.Run(version, func(t *testing.T) {
			t.Chdir(t.TempDir())
			runGo(t, "mod", "init", "scheduler")
			runGo(t, "get", protoActor+"@"+version)
			addImports(t, "providers", protoActor+"/cluster/clusterproviders", "automanaged", "consul", "etcd", "k8s", "zk")

			// These are the steps of the tutorial. The journal must come last, because importing it
			// raises more versions, and can thereby repair what the engine alone has broken.
			runGo(t, "mod", "edit", "-replace", lkactor+"="+clone)
			addImports(t, "engine", lkactor, "actors", "actors/job")
			addImports(t, "journal", lkactor, "actors/durable", "actors/server")

			if got := runGo(t, "list", "-m", "-f", "{{.Version}}", protoActor); got != version {
				t.Errorf("the host's Proto.Actor has changed to %s", got)
			}
		})
	}
}

// supportedVersions returns the oldest and the newest Proto.Actor that the tutorial names.
func supportedVersions(t *testing.T, clone string) []string {
	guide, err := os.ReadFile(filepath.Join(clone, "docs/start/tutorial.md"))
	if err != nil {
		t.Fatal(err)
	}
	match := regexp.MustCompile("Proto.Actor from `(.+?)` to `(.+?)`").FindStringSubmatch(string(guide))
	if match == nil {
		t.Fatal("the tutorial names no versions of Proto.Actor")
	}
	return match[1:]
}

// addImports adds a file to the module in the current directory, which imports the given packages
// below parent. It then tidies the module, and checks that it builds.
func addImports(t *testing.T, file, parent string, names ...string) {
	t.Helper()
	code := "package scheduler\n"
	for _, name := range names {
		code += fmt.Sprintf("import _ %q\n", parent+"/"+name)
	}
	if err := os.WriteFile(file+".go", []byte(code), 0o644); err != nil {
		t.Fatal(err)
	}
	runGo(t, "mod", "tidy")

	// Type-checking every dependency takes seconds. Compiling the Kubernetes client takes minutes.
	loaded, err := packages.Load(&packages.Config{Mode: packages.LoadAllSyntax}, ".")
	if err != nil {
		t.Fatal(err)
	}
	if packages.PrintErrors(loaded) > 0 {
		t.Fatalf("the host does not build once it imports %v", names)
	}
}

func runGo(t *testing.T, args ...string) string {
	t.Helper()
	out, err := exec.Command("go", args...).CombinedOutput()
	if err != nil {
		t.Fatalf("go %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}
