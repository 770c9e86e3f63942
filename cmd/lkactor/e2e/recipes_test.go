//go:build linux && integration

package e2e

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

// codeBlocks returns a document's code blocks in one language.
func codeBlocks(t *testing.T, document, language string) (blocks []string) {
	text, err := os.ReadFile("../../../" + document)
	check(t, err)
	for _, block := range strings.Split(string(text), "```"+language+"\n")[1:] {
		block, _, _ = strings.Cut(block, "```")
		blocks = append(blocks, block)
	}
	return blocks
}

func TestRecipeRunsCronJobOnce(t *testing.T) {
	sh, _ := newServer(t)
	sh.run("echo 'echo ran >>runs' >report; chmod +x report", 0, "")
	command := strings.SplitN(codeBlocks(t, "docs/RECIPES.md", "crontab")[0], " ", 6)[5]
	for _, machine := range []*process{sh.startScript(command), sh.startScript(command), sh.startScript(command)} {
		machine.exits(0, "")
	}
	sh.run(command, 0, "minimum hold") // a machine whose clock is late
	sh.run("cat runs", 0, "^ran\n$")

	sh.run("lkactor revoke --force reports/nightly; echo 'exit 3' >report", 0, "")
	sh.run(command, 1, "^$") // a failure is not mistaken for a skip
	sh.run(command, 0, "minimum hold")
}

func TestRecipeAssignsGPUs(t *testing.T) {
	sh, _ := newServer(t)
	sh.run(`echo 'echo "GPU $CUDA_VISIBLE_DEVICES"; cat' >train; chmod +x train`, 0, "")
	command := codeBlocks(t, "docs/RECIPES.md", "sh")[0]
	var jobs [4]*process
	for gpu := range jobs {
		jobs[gpu] = sh.start(command)
		jobs[gpu].await(fmt.Sprintln("GPU", gpu))
	}
	fifth := sh.start(command)
	sh.await("lkactor locks", "waiting")
	jobs[2].finish(0, "")
	fifth.finish(0, "^GPU 2\n$")
	for _, job := range jobs {
		job.finish(0, "")
	}
}

func deployFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../../../docs/deploy/" + name)
	check(t, err)
	return string(text)
}

func TestCrontabRunsJobOnce(t *testing.T) {
	sh, _ := newServer(t)
	line := regexp.MustCompile(`lkactor run .* -- `).FindString(deployFile(t, "crontab")) + "true"
	sh.run(line, 0, "^$")
	sh.run(line, 75, "minimum hold")
}
