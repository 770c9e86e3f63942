//go:build linux

package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"
)

// startAgent starts lkactor mcp. The returned function calls a tool on "plan.md" and checks the
// result.
func startAgent(sh *shell, name string) (call func(tool, content, want string), session *mcp.ClientSession) {
	t := sh.t
	transport := &mcp.CommandTransport{Command: sh.command("exec lkactor mcp --name " + name)}
	agent := mcp.NewClient(&mcp.Implementation{Name: "test"}, nil)
	session, err := agent.Connect(t.Context(), transport, nil)
	check(t, err)
	t.Cleanup(func() { _ = session.Close() })
	call = func(tool, content, want string) {
		t.Helper()
		args := map[string]any{"lock": "plan.md"}
		if tool == "publish" {
			args["path"] = "plan.md"
			args["content"] = content
		}
		callTool(t, session, tool, args, want)
	}
	return call, session
}

func callTool(t *testing.T, session *mcp.ClientSession, tool string, args map[string]any, want string) {
	t.Helper()
	result, err := session.CallTool(t.Context(), &mcp.CallToolParams{Name: tool, Arguments: args})
	check(t, err)
	if got := result.Content[0].(*mcp.TextContent).Text; !strings.Contains(got, want) {
		t.Fatalf("%s returned %s, want %s", tool, got, want)
	}
}

func TestMCPSurvivesMalformedLines(t *testing.T) {
	sh, _ := newServer(t)
	p := sh.start("lkactor mcp")
	const ping = `{"jsonrpc": "2.0", "method": "ping", "id": %v} ` + "\n"
	malformed := "{}\n" + fmt.Sprintf(ping, true) // an ID must not be a boolean
	valid := fmt.Sprintf(ping, 1) + fmt.Sprintf(ping, 2)
	fmt.Fprint(p.stdin, malformed+valid)
	p.await(`"id":2,"result"`)
}

func TestStaleAgentCannotPublish(t *testing.T) {
	sh, _ := newServer(t)
	first, firstSession := startAgent(sh, "first")
	second, _ := startAgent(sh, "second")
	first("publish", "none", "acquire it first")
	first("acquire", "", `"token":"1"`)
	first("renew", "", `"token":"1"`)
	first("publish", "one", "published")
	second("who_holds", "", `"holders":["first@`)

	sh.run("lkactor revoke --force plan.md", 0, "may still be running")
	second("acquire", "", `"token":"2"`)
	first("publish", "late", "start over")
	second("publish", "two", "published")
	first("publish", "later", "start over")
	second("release", "", "released")
	sh.run("cat plan.md", 0, "^two$")

	sh.run("lkactor revoke --force --session first", 0, "")
	first("acquire", "", `"token":"3"`) // in a new session
	check(t, firstSession.Close())
	sh.run("lkactor locks", 0, "No locks found")
}

func TestMCPIgnoresNoise(t *testing.T) {
	sh, _ := newServer(t)
	agent := sh.start("lkactor mcp")
	fmt.Fprintln(agent.stdin, "Warning: deprecated\n\n"+`{"jsonrpc":"2.0","id":1,"method":"initialize","params":`+
		`{"protocolVersion":"2025-06-18","capabilities":{},"clientInfo":{"name":"test","version":"1"}}}`)
	agent.await(`"protocolVersion"`)
	agent.finish(0, "ignoring a line")
}

func TestPublishRequiresTheFilesOwnLock(t *testing.T) {
	sh, _ := newServer(t)
	sh.run("mkdir -p dir/sub; ln -s dir/sub link; ln -s plan.md alias; echo old >plan.md; chmod 710 plan.md", 0, "")
	_, session := startAgent(sh, "agent")
	publish := func(lock, path, want string) {
		t.Helper()
		callTool(t, session, "acquire", map[string]any{"lock": lock}, "token")
		callTool(t, session, "publish", map[string]any{"lock": lock, "path": path, "content": "new"}, want)
		callTool(t, session, "release", map[string]any{"lock": lock}, "released")
	}
	publish("other", "plan.md", `under the lock "plan.md"`)
	publish("./plan.md", "./plan.md", `under the lock "plan.md"`)
	publish("../plan.md", "../plan.md", "inside the shared folder")
	publish("plan.md", "/plan.md", "inside the shared folder")
	publish("alias", "alias", "symbolic link")
	publish("link/file", "link/file", "symbolic link")
	publish("plan.md", "link/../plan.md", "symbolic link")
	sh.run("cat alias", 0, "^old")
	publish("plan.md", "./dir/..//plan.md", "published ./dir")
	publish("new/file", "new/file", "published new")
	sh.run("ls -l plan.md; cat alias new/file", 0, "^-rwx--x---.*\nnewnew$")
}
