//go:build integration

package sqlstores

import (
	"bufio"
	"context"
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/testutil/sqltest"
)

// isolatedEnv tells a test that it has a network namespace of its own.
const isolatedEnv = "SQLSTORES_TEST_ISOLATED"

// commitForever waits for a line of input, and then stays in the transaction of a task.
func commitForever(h *harness) error {
	fmt.Println("started")
	if _, err := bufio.NewReader(os.Stdin).ReadString('\n'); err != nil {
		return err
	}
	stay := func(*sql.Tx) {
		time.Sleep(time.Second) // until every response is acknowledged, which keepalives need
		fmt.Println("working")
		time.Sleep(testTimeout)
	}
	_, err := graph.Run(context.Background(), h.engine(), h.graph("1", h.insert(h.ledger(), "load", stay)))
	return err
}

func TestRunGoesOnAfterAMachineHasVanishedInACommit(t *testing.T) {
	t.Parallel()
	if os.Getenv(isolatedEnv) == "" {
		cmd := exec.CommandContext(t.Context(), "unshare", "--net", os.Args[0], "-test.run", "^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), isolatedEnv+"=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	run := func(commands ...string) {
		for _, command := range commands {
			words := strings.Fields(command)
			if out, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
				t.Fatalf("%s: %v\n%s", command, err, out)
			}
		}
	}
	const database, machine = "10.0.0.1", "10.0.0.2"
	run("ip link set lo up", "ip link add near type veth peer name far", "ip addr add "+database+"/24 dev near", "ip link set near up")
	h, _ := withOwnServer(t, postgres, func() (*sqltest.Server, error) { return sqltest.PostgresAlsoOn(database) })

	remote := *h
	remote.location = strings.Replace(h.location, "127.0.0.1", database, 1)
	child := remote.child("vanish")
	leader := exec.CommandContext(h.ctx, "unshare", append([]string{"--net"}, child.Args...)...)
	leader.Env, leader.Stderr = child.Env, child.Stderr
	in, err := leader.StdinPipe()
	h.check(err)
	out, err := leader.StdoutPipe()
	h.check(err)
	h.check(leader.Start())
	defer func() { _ = leader.Process.Kill(); _ = leader.Wait() }()
	lines := bufio.NewScanner(out)
	await := func(want string) {
		if !lines.Scan() || lines.Text() != want {
			t.Fatalf("the leader has printed %q instead of %q", lines.Text(), want)
		}
	}
	await("started")
	inside := fmt.Sprint("nsenter --net --target ", leader.Process.Pid, " ")
	run(fmt.Sprint("ip link set far netns ", leader.Process.Pid), inside+"ip addr add "+machine+"/24 dev far", inside+"ip link set far up")
	fmt.Fprintln(in)
	await("working")
	run(inside + "ip addr flush dev far")

	// Without the keepalives, this waits for two hours, and so exceeds testTimeout.
	h.mustRun(h.engine(), h.graph("1", h.insert(h.ledger(), "load", nil)))
	h.wantRow("load", "0")
}
