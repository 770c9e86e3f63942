//go:build linux && integration

package e2e

import (
	"syscall"
	"testing"
)

func TestCommandsWithPrefixRole(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	sh.env = append(sh.env, "LKACTOR_AUTH_FILE=auth.yaml", "LKACTOR_API_KEY_FILE=ops")
	sh.run("lkactor key create ops --role admin >ops; lkactor key create team --role admin:a/ >team", 0, "")
	sh.serve("--memory")
	sh.holder("--name hidden --lock secret")
	sh.waiter("loader", "--max-queue 9 --lock a/1 --lock secret")
	sh.waiter("report", "--lock a/1")

	sh.env = append(sh.env, "LKACTOR_API_KEY_FILE=team")
	label := sh.run("lkactor why report", 0, `(loader@\S+) is waiting for a lock outside your prefixes`)
	sh.run("lkactor why "+label, 0, "^loader@")
	sh.run("lkactor why a/1", 0, "^a/1 is held by loader@") // and not "blocked by loader"
	sh.run("lkactor why", 0, `^loader@\S+ is itself waiting.*\nBLOCKED.*\n1 +loader `)
	sh.run("lkactor why hidden", 77, "found no open session")
	sh.run("lkactor revoke --session report", 77, "admin role on the empty prefix")
	sh.run("lkactor revoke a/1 --session "+label, 0, "Revoked a/1")
}

func TestWrongAPIKeyWhileAnAddressIsDown(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	sh.run("lkactor key create ops --role admin --auth-file auth.yaml >ops; echo wrong >wrong", 0, "")
	_, address := sh.serve("--memory --auth-file auth.yaml")
	flags := " --server 127.0.0.1:1," + address + " --api-key-file "
	for _, command := range []string{"run --lock a", "locks", "cluster status", "cluster remove a"} {
		script := "lkactor " + command + flags + "wrong --connect-timeout 500ms"
		if command == "run --lock a" {
			script += " -- true"
		}
		sh.await(script+" || echo $?", `(?s)authentication failed.*invalid API key.*\n77\n$`)
	}
	sh.run("lkactor locks"+flags+"ops", 0, "")
}

func TestAuthFileReload(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	sh.env = append(sh.env, "LKACTOR_AUTH_FILE=auth.yaml")
	sh.run("lkactor key create ops --role admin >ops; cp auth.yaml without-etl", 0, "")
	srv, _ := sh.serve("--memory --behind-proxy")
	sh.run("lkactor key create etl --role user >key", 0, "")
	srv.await("reloaded") // without a signal

	sh.write("auth.yaml", "users:\n  etl: {role: user}")
	srv.signal(syscall.SIGHUP)
	srv.await("keeping the previous configuration.*auth.yaml.*line 2")
	job := sh.holder("--api-key-file key --lock a --ttl 6s")

	sh.run("mv without-etl auth.yaml", 0, "")
	srv.signal(syscall.SIGHUP)
	job.exits(79, "")
	sh.run("lkactor locks --api-key-file key", 77, "invalid API key")

	sh.run("lkactor locks --api-key-file ops; lkactor key delete ops", 0, "Deleted") // the last key
	sh.await("lkactor locks --api-key-file ops", "invalid API key")
}
